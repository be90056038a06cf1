defmodule SpexService.Manager.Releases do
  @moduledoc false
  # The memo that says which releases use a specification. A release is named by the digest of its Definition.
  #
  #   current, app_version  the release whose specification the cluster has
  #   known                 the latest releases, none of which counts as new again
  #   running               the releases whose models the cluster has; in a deployment, their nodes raise the numbers
  #   locked                the writer of the memo is changing the specification or the model
  alias SpexService.Manager.{Definition, Memo, Silence}

  # In intervals of silence.
  @lock_lasts 5
  @release_lasts 20

  @max_known 100
  # Whoever has made the model that a release takes over, perhaps a program without this package.
  @earlier %{"earlier" => 0}

  @doc "What `next_step/3` needs to have observed."
  @spec signs_of_life(Memo.t()) :: map()
  def signs_of_life(memo), do: Map.put(running(memo), :lock, memo.revision)

  @spec next_step(Memo.t(), Definition.t(), Silence.t()) :: :none | :wait | :join | :beat | :take_over | :finish
  def next_step(memo, %{digest: own} = definition, silence) do
    current? = memo.content["current"] == own
    others = Map.keys(running(memo)) -- [own]

    cond do
      Memo.locked?(memo) and not Silence.lasts?(silence, :lock, @lock_lasts) -> :wait
      own not in known(memo) and not lower_version?(memo, definition) -> :take_over
      not Map.has_key?(running(memo), own) -> :join
      others == [] and current? -> :none
      not Enum.all?(others, &Silence.lasts?(silence, &1, @release_lasts)) -> :beat
      current? -> :finish
      true -> :take_over
    end
  end

  @doc "The changes that say that a release runs."
  @spec alive(Memo.t(), Definition.t()) :: map()
  def alive(memo, %{digest: own}) do
    known = Enum.take(Enum.uniq([own | known(memo)]), @max_known)
    %{"known" => known, "running" => Map.put(running(memo), own, memo.revision)}
  end

  @doc "If a node fails while it takes over, all releases add their models again, and one of them takes over."
  @spec unsettled() :: map()
  def unsettled, do: %{"current" => nil, "running" => @earlier}

  @spec taken_over(Memo.t(), Definition.t(), had_model? :: boolean()) :: map()
  def taken_over(memo, definition, had_model?) do
    changes = alive(memo, definition)
    running = if had_model?, do: Map.merge(changes["running"], @earlier), else: changes["running"]
    Map.merge(changes, %{"running" => running, "current" => definition.digest, "app_version" => definition.app_version})
  end

  @spec alone(Memo.t(), Definition.t()) :: map()
  def alone(memo, definition), do: %{"running" => %{definition.digest => memo.revision}}

  @spec lower_version?(Memo.t(), Definition.t()) :: boolean()
  defp lower_version?(memo, definition) do
    case {Version.parse(definition.app_version), Version.parse(memo.content["app_version"] || "")} do
      {{:ok, own}, {:ok, current}} -> Version.compare(own, current) == :lt
      _ -> false
    end
  end

  @spec known(Memo.t()) :: [String.t()]
  defp known(memo), do: Map.get(memo.content, "known", [])

  @spec running(Memo.t()) :: %{String.t() => integer()}
  defp running(memo), do: Map.get(memo.content, "running", %{})
end
