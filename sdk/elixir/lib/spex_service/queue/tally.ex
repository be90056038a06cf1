defmodule SpexService.Queue.Tally do
  @moduledoc false
  # The numbers that all lanes share.

  @slots Enum.with_index(
           ~w(run bytes notices dropped stop_by drop_logged failure_logged refusal_logged data_logged)a,
           1
         )

  @spec start() :: :ok
  def start do
    :persistent_term.put(__MODULE__, :atomics.new(length(@slots), []))
    put(:run, :binary.decode_unsigned(:crypto.strong_rand_bytes(6)))
  end

  @spec get(atom()) :: integer()
  def get(name), do: :atomics.get(:persistent_term.get(__MODULE__), @slots[name])

  @spec put(atom(), integer()) :: :ok
  def put(name, value), do: :atomics.put(:persistent_term.get(__MODULE__), @slots[name], value)

  @spec add(atom(), integer()) :: integer()
  def add(name, count), do: :atomics.add_get(:persistent_term.get(__MODULE__), @slots[name], count)

  @doc "Is true once in each minute, so that an outage does not flood the log."
  @spec log?(atom()) :: boolean()
  def log?(name) do
    minute = div(System.os_time(:second), 60)
    :atomics.exchange(:persistent_term.get(__MODULE__), @slots[name], minute) != minute
  end
end
