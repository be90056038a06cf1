defmodule Till do
  @moduledoc "A specification, with the functions that the library generates."

  @spec transitions() :: [tuple()]
  def transitions, do: [{:shut, :open, :wide}, {:wide, :close, :shut}]

  for {name, value} <- [prunable_states: [], transition_timeout: 3_600_000, prune_timeout: :infinity] do
    @spec unquote(name)() :: term()
    def unquote(name)(), do: unquote(value)
  end

  @spec error_handler(Exception.t(), pid()) :: SpexService.result()
  def error_handler(%{reason: :impl_model_not_found}, _caller), do: :ok
  def error_handler(error, _caller), do: {:error, error}
end
