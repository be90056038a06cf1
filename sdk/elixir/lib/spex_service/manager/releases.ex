defmodule SpexService.Manager.Releases do
  @moduledoc false
  # The memo that says which releases use a specification. A release is named by the digest of its Definition.
  #
  #   newest, app_version  the release whose settings the cluster has
  #   known                the latest releases, none of which counts as new again
  #   allowed, timeout     the releases whose ways the cluster allows, and the longest of their timeouts
  #   nodes                [release, revision of its entry] for each node
  #   moving               the releases that wait until the instances have moved to their wide version
  #   phase                "deploying", "migrating" or "settled"
  #   locked               the writer of the memo is changing the specification or the model
  #
  # In a deployment, each release also writes a memo of its own as a sign of life. No other release competes for it.
  alias SpexService.{Error, Results}
  alias SpexService.Manager.{Definition, Memo, Silence}
  alias SpexService.Transport.HTTP

  # In intervals of silence.
  @lock_lasts 5
  @release_lasts 20
  @version_spreads 2
  @move_awaited 12

  @max_known 100
  # A killed node stays in the memo until its release ends.
  @max_nodes 1_000

  @type step ::
          :none
          | :wait
          | :enter
          | :beat
          | {:widen, :newer | :older}
          | {:move, :soon | :now | :overdue}
          | :settle
          | :migrate

  @spec read(String.t()) :: HTTP.result(Memo.t())
  def read(spec), do: Memo.read("releases", spec)

  @doc "What `next_step/3` needs to have observed."
  @spec signs_of_life(Memo.t(), Definition.t()) :: HTTP.result(map())
  def signs_of_life(memo, definition) do
    releases = for {_, [digest, _]} <- others(memo, definition), uniq: true, do: digest

    with {:ok, beats} <- Results.collect(Enum.sort(releases), &Memo.read(&1, memo.spec)) do
      others = {phase(memo), others(memo, definition), beats}
      {:ok, %{memo: memo.revision, others: others, moving: definition.digest in list(memo, "moving")}}
    end
  end

  @doc "Gives a sign of life, unless another node of the release just has."
  @spec beat(Definition.t()) :: :ok | {:error, Error.t()}
  def beat(definition) do
    with {:ok, memo} <- Memo.read(definition.digest, definition.name),
         {:error, _} = failure <- Memo.unlock(memo, %{}) do
      if failure == Memo.contended(memo), do: :ok, else: failure
    else
      {:ok, _written} -> :ok
      error -> error
    end
  end

  @spec next_step(Memo.t(), Definition.t(), Silence.t()) :: step()
  def next_step(memo, %{digest: own} = definition, silence) do
    cond do
      Memo.locked?(memo) and not Silence.lasts?(silence, :memo, @lock_lasts) -> :wait
      own not in list(memo, "known") and not lower_version?(memo, definition) -> {:widen, :newer}
      own not in list(memo, "allowed") -> {:widen, :older}
      not match?([^own, _], nodes(memo)[Memo.this_node()]) -> :enter
      own in list(memo, "moving") -> {:move, time_to_move(memo, definition, silence)}
      phase(memo) == "deploying" -> if last?(memo, definition, silence), do: :settle, else: :beat
      phase(memo) == "migrating" and Silence.lasts?(silence, :others, @version_spreads) -> :migrate
      true -> :none
    end
  end

  @doc "The longest timeout of the allowed releases and another one."
  @spec timeout(Memo.t(), Definition.t()) :: timeout()
  def timeout(%{content: %{"timeout" => "infinity"}}, _definition), do: :infinity
  def timeout(memo, definition), do: max(String.to_integer(memo.content["timeout"] || "0"), definition.timeout)

  # The other functions return changes for the memo.

  @spec alive(Memo.t(), Definition.t()) :: map()
  def alive(memo, %{digest: own}) do
    nodes = Map.put(nodes(memo), Memo.this_node(), [own, memo.revision])
    latest = nodes |> Enum.sort_by(fn {_, [_, number]} -> -number end) |> Enum.take(@max_nodes)
    %{"nodes" => Map.new(latest), "known" => Enum.take(Enum.uniq([own | list(memo, "known")]), @max_known)}
  end

  @spec left(Memo.t()) :: map()
  def left(memo), do: %{"nodes" => Map.delete(nodes(memo), Memo.this_node())}

  @doc "If a node fails in the middle of a change, all releases add their ways again."
  @spec changing() :: map()
  def changing, do: %{"allowed" => []}

  @spec widened(Memo.t(), Definition.t(), :newer | :older) :: map()
  def widened(memo, definition, :newer), do: Map.merge(widened(memo, definition, :older), newest(definition))

  def widened(memo, definition, :older) do
    Map.merge(alive(memo, definition), %{
      "phase" => "deploying",
      "moving" => Enum.uniq([definition.digest | list(memo, "moving")]),
      "allowed" => [definition.digest | list(memo, "allowed")],
      "timeout" => to_string(timeout(memo, definition))
    })
  end

  @spec moved(Memo.t(), Definition.t()) :: map()
  def moved(memo, definition), do: %{"moving" => list(memo, "moving") -- [definition.digest]}

  @spec settled(Memo.t(), Definition.t()) :: map()
  def settled(memo, definition) do
    alive(memo, definition)
    |> Map.update!("nodes", &Map.drop(&1, Map.keys(others(memo, definition))))
    |> Map.merge(newest(definition))
    |> Map.put("moving", [])
    |> Map.merge(%{"phase" => "migrating", "allowed" => [definition.digest], "timeout" => "#{definition.timeout}"})
  end

  @spec migrated() :: map()
  def migrated, do: %{"phase" => "settled"}

  @spec newest(Definition.t()) :: map()
  defp newest(definition), do: %{"newest" => definition.digest, "app_version" => definition.app_version}

  # Other nodes begin instances in the version before, until they have read the memo.
  @spec time_to_move(Memo.t(), Definition.t(), Silence.t()) :: :soon | :now | :overdue
  defp time_to_move(memo, definition, silence) do
    cond do
      Silence.lasts?(silence, :moving, @move_awaited) -> :overdue
      Silence.lasts?(silence, :moving, @version_spreads) or others(memo, definition) == %{} -> :now
      true -> :soon
    end
  end

  # An older release always waits, since the newer one may only be restarting.
  @spec last?(Memo.t(), Definition.t(), Silence.t()) :: boolean()
  defp last?(memo, definition, silence) do
    newest_alone? = memo.content["newest"] == definition.digest and others(memo, definition) == %{}
    newest_alone? or Silence.lasts?(silence, :others, @release_lasts)
  end

  @spec lower_version?(Memo.t(), Definition.t()) :: boolean()
  defp lower_version?(memo, definition) do
    case {Version.parse(definition.app_version), Version.parse(memo.content["app_version"] || "")} do
      {{:ok, own}, {:ok, newest}} -> Version.compare(own, newest) == :lt
      _ -> false
    end
  end

  @spec others(Memo.t(), Definition.t()) :: map()
  defp others(memo, %{digest: own}), do: Map.reject(nodes(memo), &match?({_, [^own, _]}, &1))

  @spec nodes(Memo.t()) :: map()
  defp nodes(memo), do: Map.get(memo.content, "nodes", %{})

  @spec phase(Memo.t()) :: String.t() | nil
  defp phase(memo), do: memo.content["phase"]

  @spec list(Memo.t(), String.t()) :: [String.t()]
  defp list(memo, field), do: Map.get(memo.content, field, [])
end
