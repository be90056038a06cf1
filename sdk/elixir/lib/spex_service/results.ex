defmodule SpexService.Results do
  @moduledoc false

  @doc "Returns the values of the calls that give `{:ok, value}`, or the first error."
  @spec collect(list(), (term() -> :ok | {:ok | :error, term()})) :: {:ok, list()} | {:error, term()}
  def collect([], _call), do: {:ok, []}

  def collect([first | rest], call) do
    case call.(first) do
      :ok -> collect(rest, call)
      {:ok, value} -> with {:ok, values} <- collect(rest, call), do: {:ok, [value | values]}
      {:error, _} = error -> error
    end
  end

  @doc "Turns whatever a function raises into a result, for `resume/1` in another process."
  @spec guarded(function()) :: term()
  def guarded(call) do
    call.()
  catch
    kind, reason -> {:raised, kind, reason, __STACKTRACE__}
  end

  @spec resume(term()) :: term()
  def resume({:raised, kind, reason, stack}), do: :erlang.raise(kind, reason, stack)
  def resume(result), do: result
end
