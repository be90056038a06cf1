defmodule SpexService.Transport.Redaction do
  @moduledoc false
  # A connection of :httpc that crashes, as for a refused client certificate, logs its request with the token.

  @spec install() :: term()
  def install, do: :logger.add_primary_filter(__MODULE__, {&__MODULE__.filter/2, nil})

  @doc "Runs in the process that logs."
  @spec filter(:logger.log_event(), nil) :: :logger.filter_return()
  def filter(event, nil) do
    case Process.get(:"$initial_call") do
      {:httpc_handler, _, _} -> redact(event)
      _ -> :ignore
    end
  end

  @spec redact(term()) :: term()
  def redact(~c"Bearer " ++ _token), do: ~c"(token)"
  def redact([first | rest]), do: [redact(first) | redact(rest)]
  def redact(tuple) when is_tuple(tuple), do: List.to_tuple(redact(Tuple.to_list(tuple)))
  def redact(map) when is_map(map), do: :maps.map(fn _, value -> redact(value) end, map)
  def redact(other), do: other
end
