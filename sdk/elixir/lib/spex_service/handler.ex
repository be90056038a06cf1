defmodule SpexService.Handler do
  @moduledoc false
  # Calls the `error_handler/2` of a specification, if the client is the library's manager. As in the library, a handler
  # does not run in the calling process, whose database transaction may roll back.
  require Logger
  alias SpexService.{Config, Results}

  # A lane waits no longer, since the handler may itself wait for a process that waits for the lane.
  # The holder of a lease waits no longer either, or another node would handle the same timeout.
  @patience_ms 5_000

  @doc "Returns what the handler returns. Without a specification that has one, the library's default decides."
  @spec call(term(), Exception.t(), pid(), boolean()) :: SpexService.result()
  def call(spec, error, caller, hurried? \\ blocks_lane?()) do
    if Config.get().manager? do
      handler = find(spec, :error_handler) || find(Spex.Specification, :default_error_handler) || (&log/2)
      apart(fn -> handler.(error, caller) end, if(hurried?, do: @patience_ms, else: :infinity))
    else
      {:error, error}
    end
  end

  @doc "Runs the end of a call for which nobody waits, and logs what no handler has seen."
  @spec unattended(String.t(), function()) :: :ok
  def unattended(key, finish) do
    case {Results.guarded(finish), Config.get().manager?} do
      {{:raised, kind, reason, stack}, _} -> Logger.error("Spex: #{key}: #{Exception.format(kind, reason, stack)}")
      {{:error, error}, false} -> Logger.error("Spex: #{key}: #{error.reason}: #{Exception.message(error)}")
      _ -> :ok
    end
  end

  @doc "Whether a lane waits for this process, which therefore must not wait for a lane."
  @spec blocks_lane?() :: boolean()
  def blocks_lane?, do: Process.get(__MODULE__, false)

  @spec block_lane() :: term()
  def block_lane, do: Process.put(__MODULE__, true)

  @doc "A function of the application or of the library, which are compiled after this package."
  @spec find(term(), atom(), arity()) :: function() | nil
  def find(module, name, arity \\ 2) do
    if is_atom(module) and Code.ensure_loaded?(module) and function_exported?(module, name, arity),
      do: Function.capture(module, name, arity)
  end

  @spec log(Exception.t(), pid()) :: {:error, Exception.t()}
  defp log(error, _caller) do
    Logger.error("Spex: #{Exception.message(error)}")
    {:error, error}
  end

  @spec apart(function(), timeout()) :: term()
  defp apart(handler, patience) do
    parent = self()
    blocks? = blocks_lane?()

    {pid, monitor} =
      spawn_monitor(fn ->
        if blocks?, do: block_lane()
        send(parent, {self(), Results.guarded(handler)})
      end)

    receive do
      {^pid, result} ->
        Process.demonitor(monitor, [:flush])
        Results.resume(result)

      {:DOWN, ^monitor, _, _, reason} ->
        exit(reason)
    after
      patience -> raise "error_handler/2 still runs after #{patience} ms, and Spex goes on beside it"
    end
  end
end
