defmodule SpexService.Manager.Silence do
  @moduledoc false
  # For how long this node has seen values stay the same. So no node needs the clock of another node. Begin anew after
  # a failed read: in an outage, nobody could give a sign of life.
  alias SpexService.Config

  @type t :: %{term() => {term(), integer()}}

  @spec observe(t(), map()) :: t()
  def observe(silence, values) do
    Map.new(values, fn {key, value} ->
      case silence do
        %{^key => {^value, _} = unchanged} -> {key, unchanged}
        _ -> {key, {value, System.monotonic_time(:millisecond)}}
      end
    end)
  end

  @doc "Whether a value has stayed the same for some intervals."
  @spec lasts?(t(), term(), pos_integer()) :: boolean()
  def lasts?(silence, key, intervals) do
    {_, since} = Map.fetch!(silence, key)
    System.monotonic_time(:millisecond) - since >= intervals * Config.get().interval
  end
end
