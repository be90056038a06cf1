defmodule SpexService.Manager.Registrar do
  @moduledoc false
  # Reads the cluster about once in each interval, and advances the Deployment of one specification.
  use Task, restart: :permanent
  require Logger
  alias SpexService.{Config, Error}
  alias SpexService.Manager.{Catalog, Definition, Deployment, Memo, Releases, Specifications, Timeouts}
  alias SpexService.Queue.Tally

  @hurried_ms 200
  @leave_attempts 5

  # `listed` is the cluster's SpecificationInfo from the last read.
  defstruct [:module, :model, :listed, deployment: %Deployment{}]

  @typep t :: %__MODULE__{}

  @spec supervisor(%{module() => struct()}) :: {module(), keyword()}
  def supervisor(models), do: {DynamicSupervisor, name: __MODULE__, strategy: :one_for_one, extra_arguments: [models]}

  @spec start(module()) :: DynamicSupervisor.on_start_child()
  def start(module), do: DynamicSupervisor.start_child(__MODULE__, {__MODULE__, module})

  @spec start_link(%{module() => struct()}, module()) :: {:ok, pid()}
  def start_link(models, module),
    do: Task.start_link(__MODULE__, :run, [%__MODULE__{module: module, model: models[module]}])

  @spec run(t()) :: no_return()
  def run(state) do
    Process.flag(:trap_exit, true)
    {result, state} = advance(state)
    pause = react(result, state)
    rest(state, Enum.random(div(pause, 2)..(pause + div(pause, 2))))
    run(state)
  end

  @spec rest(t(), non_neg_integer()) :: :ok
  defp rest(state, ms) do
    receive do
      {:EXIT, _migration, :normal} ->
        rest(state, ms)

      {:EXIT, _supervisor, reason} ->
        if state.listed, do: leave(to_string(state.module), @leave_attempts)
        exit(reason)
    after
      ms -> :ok
    end
  end

  # A module may be gone while Mix recompiles it, and crashes in a row would stop the application.
  @spec advance(t()) :: {Deployment.result(), t()}
  defp advance(state) do
    if Config.get().apply_specifications,
      do: advance(state, Definition.new(state.module, state.model)),
      else: {:ok, state}
  rescue
    error -> {Error.failure(:internal, Exception.message(error)), state}
  end

  # A version fits the memo only if the cluster had it both before and after the read of the memo.
  @spec advance(t(), Definition.t()) :: {Deployment.result(), t()}
  defp advance(state, definition) do
    with {:ok, memo} <- Releases.read(definition.name),
         {:ok, listed} <- Catalog.listed(definition.name) do
      {result, deployment} =
        if listed["version"] == state.listed["version"],
          do: Deployment.advance(state.deployment, definition, memo, listed),
          else: {:changed, state.deployment}

      {result, %{state | listed: listed, deployment: deployment}}
    else
      error -> {error, put_in(state.deployment.silence, %{})}
    end
  end

  # Returns the pause before the next read.
  @spec react(Deployment.result(), t()) :: non_neg_integer()
  defp react(:changed, _state), do: 0

  defp react(:ok, state) do
    Timeouts.watch(state.module)
    Specifications.confirm(state.module, state.listed["version"])
    Config.get().interval
  end

  defp react({:error, error} = failure, state) do
    error = %{error | message: "cannot bring #{inspect(state.module)} to the cluster: #{error.message}"}
    Specifications.fail(state.module, error)
    passing? = Error.retry(failure) == :soon
    if not passing? and Tally.log?(:refusal_logged), do: Logger.error("Spex: #{error.message}")
    if passing?, do: @hurried_ms, else: Config.get().interval
  end

  # Otherwise, the next deployment waits for the silence of this node.
  @spec leave(String.t(), non_neg_integer()) :: term()
  defp leave(_name, 0), do: :ok

  defp leave(name, attempts) do
    with {:ok, memo} <- Releases.read(name),
         false <- Memo.locked?(memo),
         {:ok, _} <- Memo.unlock(memo, Releases.left(memo)) do
      :ok
    else
      _ -> leave(name, attempts - 1)
    end
  end
end
