defmodule SpexService.Queue.Lanes do
  @moduledoc false
  # Gives the jobs of one instance to one lane, so that they follow each other.
  require Logger
  alias SpexService.{Atoms, Config, Error, Handler, Results, StandIns}
  alias SpexService.Queue.{Job, Lane, Tally}
  alias SpexService.Transport.HTTP

  @doc "Sets up what the lanes share. A second start must not disturb the lanes that run."
  @spec prepare(Config.t()) :: :ok | nil
  def prepare(config) do
    unless Process.whereis(SpexService) do
      StandIns.check!()
      Config.put(config)
      Atoms.start()
      Tally.start()
      HTTP.start(config)
      # A script or a Mix task ends without stopping its supervisors.
      System.at_exit(fn _ -> Results.guarded(&flush_at_exit/0) end)
    end
  end

  @spec start_link() :: Supervisor.on_start()
  def start_link,
    do:
      PartitionSupervisor.start_link(name: SpexService, partitions: Config.get().distribution_factor, child_spec: Lane)

  @doc "Waits for the result of a job."
  @spec call(Job.t()) :: term()
  def call(job) do
    cond do
      Config.get().disabled -> if job.kind == :read, do: disabled(), else: :ok
      Handler.blocks_lane?() -> call_at_once(job)
      true -> job.finish.(Results.resume(ask(job.key, {:call, job})))
    end
  end

  @doc "Calls a function after the earlier jobs of an instance, and repeats it in an outage."
  @spec call(String.t(), function()) :: term()
  def call(key, run), do: call(%Job{key: key, run: run})

  @doc "Queues a job. The lane confirms it, so that its mailbox is no second queue without a bound."
  @spec cast(Job.t()) :: :ok
  def cast(job) do
    result = if Config.get().disabled, do: :ok, else: ask(job.key, {:cast, job})
    with {:error, error} <- result, do: Logger.error("Spex: dropped a step of #{job.key}: #{error.message}")
  end

  @spec flush() :: :ok | {:error, Error.t()}
  def flush do
    results = if Handler.blocks_lane?(), do: [], else: ask_all(:flush)
    Enum.find(results, :ok, &(&1 != :ok))
  end

  @spec stats() :: %{waiting: non_neg_integer(), dropped: non_neg_integer()}
  def stats, do: %{waiting: Enum.sum(ask_all(:waiting)), dropped: Tally.get(:dropped)}

  # A step must not overtake the queued steps of its instance.
  @spec call_at_once(Job.t()) :: term()
  defp call_at_once(%{kind: :step} = job), do: cast(job)
  defp call_at_once(job), do: job.finish.(job.run.())

  @spec ask(String.t(), term()) :: term()
  defp ask(key, request) do
    GenServer.call({:via, PartitionSupervisor, {SpexService, key}}, request, :infinity)
  catch
    _, _ -> Error.failure(:unavailable, "the client does not run: start it before the processes that use it")
  end

  @spec ask_all(atom()) :: [term()]
  defp ask_all(request) do
    lanes = PartitionSupervisor.which_children(SpexService)
    asked = for {_, lane, _, _} <- lanes, do: :gen_server.send_request(lane, request)

    for id <- asked do
      case :gen_server.receive_response(id, :infinity) do
        {:reply, reply} -> reply
        {:error, {reason, _lane}} -> exit(reason)
      end
    end
  end

  @spec flush_at_exit() :: term()
  defp flush_at_exit do
    with {:error, error} <- flush() do
      Logger.error("Spex: dropped #{stats().waiting} more steps at the exit: #{error.message}")
      Logger.flush()
    end
  catch
    # The lanes are stopping with the script. Their supervisor ends this call once all have sent their queues.
    :exit, _ -> PartitionSupervisor.which_children(SpexService)
  end

  @spec disabled() :: {:error, Error.t()}
  defp disabled, do: Error.failure(:disabled, "nothing was checked, since SPEX_DISABLED or :disabled is set")
end
