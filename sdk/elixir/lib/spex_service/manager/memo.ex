defmodule SpexService.Manager.Memo do
  @moduledoc false
  # What the nodes of an application tell each other about a specification, through the cluster. They need no
  # distributed Erlang. A write succeeds only if nobody has written since the read.
  alias SpexService.{Config, Error, JSON}
  alias SpexService.Transport.HTTP

  defstruct [:source, :spec, revision: 0, content: %{}]

  @type t :: %__MODULE__{source: String.t(), spec: String.t(), revision: non_neg_integer(), content: map()}

  @doc "Reads the memos of a source, for `find/3`."
  @spec list(String.t()) :: HTTP.result(map())
  def list(source), do: HTTP.having(HTTP.get([:memos], source: source), "memos")

  @spec find(map(), String.t(), String.t()) :: t()
  def find(%{"memos" => memos}, source, spec) do
    empty = %__MODULE__{source: source, spec: spec}
    key = key(spec)

    case Enum.find(memos, &(&1["key"] == key)) do
      nil ->
        empty

      memo ->
        %{empty | revision: String.to_integer(memo["revision"]), content: JSON.decode(Base.decode64!(memo["content"]))}
    end
  end

  @spec update(t(), map()) :: HTTP.result(t())
  def update(memo, changes) do
    # The cluster takes equal content for a retry, so two nodes must never write the same.
    content = memo.content |> Map.merge(changes) |> Map.put("writer", this_node())
    encoded = Base.encode64(IO.iodata_to_binary(JSON.encode(content)))
    next = %{key: key(memo.spec), revision: memo.revision + 1, content: encoded}

    case HTTP.post([:memos], %{source: memo.source, specs: [memo.spec], memo: next}) do
      {:ok, %{"superseded" => false}} -> {:ok, %{memo | revision: next.revision, content: content}}
      {:ok, _} -> contended(memo)
      error -> error
    end
  end

  @doc "Whether another node has locked the memo."
  @spec locked?(t()) :: boolean()
  def locked?(memo), do: memo.content["locked"] == true and not own?(memo)

  @spec own?(t()) :: boolean()
  def own?(memo), do: memo.content["writer"] == this_node()

  @spec contended(t()) :: {:error, Error.t()}
  def contended(memo), do: Error.failure(:unavailable, "another node is changing #{memo.spec}")

  @spec this_node() :: String.t()
  defp this_node, do: Config.get().endpoints.process

  # A name may be longer than a key.
  @spec key(String.t()) :: String.t()
  defp key(spec), do: Base.encode16(:crypto.hash(:sha256, spec))
end
