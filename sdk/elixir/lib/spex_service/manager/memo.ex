defmodule SpexService.Manager.Memo do
  @moduledoc false
  # What the nodes of an application tell each other about a specification, through the cluster. They need no
  # distributed Erlang. A write succeeds only if nobody has written since the read.
  alias SpexService.{Config, Error, JSON}
  alias SpexService.Transport.HTTP

  defstruct [:source, :spec, revision: 0, content: %{}]

  @type t :: %__MODULE__{source: String.t(), spec: String.t(), revision: non_neg_integer(), content: map()}

  @spec read(String.t(), String.t()) :: HTTP.result(t())
  def read(subject, spec) do
    # The name of a specification may be too long for that of a source.
    empty = %__MODULE__{source: "elixir-#{subject}-#{Base.encode16(:crypto.hash(:sha256, spec))}", spec: spec}

    case HTTP.having(HTTP.get([:memos], source: empty.source), "memos") do
      {:ok, %{"memos" => [%{"revision" => revision, "content" => content} | _]}} ->
        {:ok, %{empty | revision: String.to_integer(revision), content: JSON.decode(Base.decode64!(content))}}

      {:ok, _} ->
        {:ok, empty}

      error ->
        error
    end
  end

  @doc """
  Makes some changes under the lock, with `meanwhile` in the memo, and then writes `at_end`.
  The lock is renewed before each change, so a node that was paused stops once it has lost the lock.
  """
  @spec exclusively(t(), map(), [function()], map()) :: HTTP.result(t())
  def exclusively(memo, _meanwhile, [], at_end), do: unlock(memo, at_end)

  def exclusively(memo, meanwhile, [change | later], at_end) do
    with {:ok, memo} <- lock(memo, meanwhile) do
      case change.() do
        :ok ->
          exclusively(memo, meanwhile, later, at_end)

        error ->
          unlock(memo, %{})
          error
      end
    end
  end

  @spec lock(t(), map()) :: HTTP.result(t())
  def lock(memo, changes), do: update(memo, Map.put(changes, "locked", true))

  @spec unlock(t(), map()) :: HTTP.result(t())
  def unlock(memo, changes), do: update(memo, Map.put(changes, "locked", false))

  @doc "Whether another node has locked the memo."
  @spec locked?(t()) :: boolean()
  def locked?(memo), do: memo.content["locked"] == true and not own?(memo)

  @spec own?(t()) :: boolean()
  def own?(memo), do: memo.content["writer"] == this_node()

  @spec contended(t()) :: {:error, Error.t()}
  def contended(memo), do: Error.failure(:specification_not_installed, "a deployment is changing #{memo.spec}")

  @spec this_node() :: String.t()
  def this_node, do: Config.get().endpoints.process

  @spec update(t(), map()) :: HTTP.result(t())
  defp update(memo, changes) do
    # The cluster takes equal content for a retry, so two nodes must never write the same.
    content = memo.content |> Map.merge(changes) |> Map.put("writer", this_node())
    encoded = Base.encode64(IO.iodata_to_binary(JSON.encode(content)))
    next = %{key: "state", revision: memo.revision + 1, content: encoded}

    case HTTP.post([:memos], %{source: memo.source, specs: [memo.spec], memo: next}) do
      {:ok, %{"superseded" => false}} -> {:ok, %{memo | revision: next.revision, content: content}}
      {:ok, _} -> contended(memo)
      error -> error
    end
  end
end
