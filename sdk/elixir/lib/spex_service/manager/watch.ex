defmodule SpexService.Manager.Watch do
  @moduledoc false
  # The stream of the timeouts of one specification. It reads on only when asked, so a slow handler needs no memory.
  require Logger
  alias SpexService.Transport.HTTP

  # :httpc may keep the end of a response until more bytes come, so the heartbeat is short.
  @query [kinds: "REPORT_KIND_TIMEOUT", heartbeat: "1s"]
  @silence_ms 5_000

  defstruct [:request, :reader, :heard, buffer: "", turn: 0]

  @type t :: %__MODULE__{}

  @doc "Opens the stream at the next server, unless it is alive."
  @spec keep_open(t(), String.t(), String.t() | nil) :: t()
  def keep_open(watch, spec, cursor) do
    if watch.request && now() - watch.heard < @silence_ms, do: watch, else: open(close(watch), spec, cursor)
  end

  @spec close(t()) :: t()
  def close(%{request: nil} = watch), do: watch

  def close(watch) do
    HTTP.cancel(watch.request)
    %__MODULE__{turn: watch.turn + 1}
  end

  @spec read_on(t()) :: :ok | nil
  def read_on(watch), do: if(watch.reader, do: :httpc.stream_next(watch.reader))

  @doc "Takes a message of :httpc. Returns reports, and maps that have only a cursor."
  @spec take(t(), tuple()) :: {[map()], t()}
  def take(%{request: request} = watch, {request, :stream_start, _, reader}), do: {[], %{watch | reader: reader}}

  def take(%{request: request} = watch, {request, :stream, bytes}) do
    {lines, [rest]} = Enum.split(String.split(watch.buffer <> bytes, "\n"), -1)
    responses = for line <- lines, {:ok, %{"result" => response}} <- [HTTP.object(line)], do: response
    # A server that is cut off responds too.
    heard = if Enum.any?(responses, &(&1["failures"] == [])), do: now(), else: watch.heard
    {Enum.flat_map(responses, &items/1), %{watch | buffer: rest, heard: heard}}
  end

  # The cursor is of another cluster, as after a restore.
  def take(%{request: request} = watch, {request, {{_, 400, _}, _, _}}), do: {[%{"cursor" => nil}], close(watch)}
  def take(%{request: request} = watch, ending) when elem(ending, 0) == request, do: {[], close(watch)}
  def take(watch, _of_earlier_stream), do: {[], watch}

  @spec open(t(), String.t(), String.t() | nil) :: t()
  defp open(watch, spec, cursor) do
    from = if cursor, do: [cursor: cursor], else: [from: "FROM_OLDEST"]

    case HTTP.stream([:"reports:watch"], [specs: spec] ++ @query ++ from, watch.turn) do
      {:ok, request} -> %{watch | request: request, heard: now()}
      {:error, _} -> watch
    end
  end

  @spec items(map()) :: [map()]
  defp items(response) do
    if response["gaps"] != [],
      do: Logger.error("Spex: some timeouts may be too old to reach error_handler/2: see `spex deviations`")

    response["reports"] ++ [Map.take(response, ["cursor"])]
  end

  @spec now() :: integer()
  defp now, do: System.monotonic_time(:millisecond)
end
