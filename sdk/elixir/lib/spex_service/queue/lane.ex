defmodule SpexService.Queue.Lane do
  @moduledoc false
  # Sends the jobs of some instances, one at a time. An asynchronous step is repeated for as long as it takes.
  # A caller gets the first failure after its deadline.
  use GenServer, shutdown: 15_000
  require Logger
  alias SpexService.{Config, Error}
  alias SpexService.Queue.{Backlog, Drops, Job, Tally, Waiters, Worker}

  @min_pause_ms 20
  @max_pause_ms 1_000
  @drain_ms 5_000

  defstruct [:worker, :backlog, :running, :timer, waiters: %Waiters{}, number: 0, pause: @min_pause_ms]

  @typep t :: %__MODULE__{}

  @spec start_link(term()) :: GenServer.on_start()
  def start_link(_), do: GenServer.start_link(__MODULE__, nil)

  @impl true
  def init(nil) do
    Process.flag(:trap_exit, true)
    {:ok, %__MODULE__{worker: Worker.start_link(), backlog: Backlog.new()}}
  end

  @impl true
  def handle_call({:call, job}, from, lane) do
    job = %{job | waiter: from, number: lane.number}
    {:noreply, add(%{lane | waiters: Waiters.add_call(lane.waiters, job)}, job)}
  end

  def handle_call({:cast, job}, _from, lane) do
    fits? = Tally.get(:bytes) + job.bytes <= Config.get().max_bytes
    {:reply, :ok, if(fits?, do: add(lane, job), else: overflow(lane, job))}
  end

  def handle_call(:flush, from, lane),
    do: {:noreply, %{lane | waiters: Waiters.add_flush(lane.waiters, from, lane.number, lane.backlog.size)}}

  def handle_call(:waiting, _from, lane), do: {:reply, lane.backlog.steps, lane}

  @impl true
  def handle_info({:done, result}, %{running: job} = lane) do
    backlog = Backlog.done(lane.backlog, job.key)
    waiters = lane.waiters |> Waiters.reply(job, result) |> Waiters.passed(job)
    pause = if lane.timer, do: lane.pause, else: @min_pause_ms
    {:noreply, proceed(%{lane | running: nil, waiters: waiters, backlog: backlog, pause: pause})}
  end

  def handle_info({:failed, failure}, %{running: job} = lane) do
    place = if job.waiter, do: :first, else: :last
    {hopeless, waiters} = Waiters.fail(lane.waiters, job.key, failure)
    lane = %{lane | running: nil, waiters: waiters, backlog: Backlog.park(lane.backlog, job.key, place)}
    lane = Enum.reduce(hopeless, lane, &give_up(&2, &1, failure))
    {:noreply, lane |> rest(failure) |> proceed()}
  end

  def handle_info({:rested, nil}, lane), do: {:noreply, proceed(%{lane | timer: nil})}
  def handle_info({:EXIT, worker, reason}, %{worker: worker} = lane), do: {:stop, reason, lane}
  def handle_info(_stray, lane), do: {:noreply, lane}

  @impl true
  def terminate(reason, lane) do
    deadline = if reason == :shutdown, do: common_deadline(), else: now()
    lane = drain(lane, deadline)
    Process.exit(lane.worker, :kill)
    Drops.abandon(Backlog.jobs(lane.backlog), deadline + @drain_ms)
  end

  # The supervisor stops one lane after the other.
  @spec common_deadline() :: integer()
  defp common_deadline do
    if Tally.get(:stop_by) == 0, do: Tally.put(:stop_by, now() + @drain_ms)
    Tally.get(:stop_by)
  end

  @spec drain(t(), integer()) :: t()
  defp drain(%{backlog: %{size: 0}} = lane, _deadline), do: lane

  defp drain(lane, deadline) do
    receive do
      {event, _} = message when event in [:done, :failed, :rested] ->
        {:noreply, lane} = handle_info(message, lane)
        drain(lane, deadline)
    after
      max(deadline - now(), 0) -> lane
    end
  end

  @spec add(t(), Job.t()) :: t()
  defp add(lane, job) do
    backlog = Backlog.add(lane.backlog, %{job | number: lane.number})
    proceed(%{lane | backlog: backlog, number: lane.number + 1})
  end

  @spec overflow(t(), Job.t()) :: t()
  defp overflow(lane, job) do
    notice = Drops.drop(job, "the queue is full: raise :max_bytes")
    last = Backlog.last(lane.backlog, job.key)

    cond do
      last != lane.running and Drops.shared?(last) ->
        %{lane | backlog: Backlog.replace(lane.backlog, last, Drops.widen(last))}

      notice ->
        add(lane, notice)

      true ->
        lane
    end
  end

  @spec give_up(t(), Job.t(), {:error, Error.t()}) :: t()
  defp give_up(lane, job, {:error, error} = failure) do
    notice = if job.kind == :step, do: Drops.drop(job, error.message)
    waiters = Waiters.reply(lane.waiters, job, failure)

    if notice,
      do: %{lane | waiters: waiters, backlog: Backlog.replace(lane.backlog, job, notice)},
      else: %{lane | waiters: Waiters.passed(waiters, job), backlog: Backlog.remove(lane.backlog, job)}
  end

  # Parked instances wait for the timer, while the others go on.
  @spec rest(t(), {:error, Error.t()}) :: t()
  defp rest(%{timer: nil, pause: pause} = lane, {:error, error}) do
    if pause == @max_pause_ms and Tally.log?(:failure_logged), do: Logger.error("Spex: steps wait: #{error.message}")
    timer = Process.send_after(self(), {:rested, nil}, div(pause, 2) + :rand.uniform(div(pause, 2)))
    %{lane | timer: timer, pause: min(2 * pause, @max_pause_ms)}
  end

  defp rest(lane, _failure), do: lane

  @spec proceed(t()) :: t()
  defp proceed(%{timer: nil} = lane), do: lane |> start(:parked) |> start(:ready)
  defp proceed(lane), do: start(lane, :ready)

  @spec start(t(), :ready | :parked) :: t()
  defp start(%{running: nil} = lane, line) do
    {job, backlog} = Backlog.take(lane.backlog, line)
    if job, do: send(lane.worker, job)
    %{lane | running: job, backlog: backlog}
  end

  defp start(busy, _line), do: busy

  @spec now() :: integer()
  defp now, do: System.monotonic_time(:millisecond)
end
