defmodule SpexService.Queue.Waiters do
  @moduledoc false
  # The processes that wait at a lane: a call for its own job, and a flush for all earlier jobs.
  alias SpexService.{Config, Error}
  alias SpexService.Queue.Job

  defstruct calls: %{}, flushes: []

  @type t :: %__MODULE__{}

  @spec add_call(t(), Job.t()) :: t()
  def add_call(waiters, job), do: put_in(waiters.calls[job.number], {job, deadline()})

  @doc "Adds a flush that waits for `count` jobs, whose numbers are below `number`."
  @spec add_flush(t(), GenServer.from(), non_neg_integer(), non_neg_integer()) :: t()
  def add_flush(waiters, from, number, count) do
    flushes = [%{from: from, below: number, left: count, deadline: deadline()} | waiters.flushes]
    %{waiters | flushes: release(flushes, &(&1.left == 0), :ok)}
  end

  @spec reply(t(), Job.t(), term()) :: t()
  def reply(waiters, job, result) do
    if job.waiter, do: GenServer.reply(job.waiter, result)
    %{waiters | calls: Map.delete(waiters.calls, job.number)}
  end

  @doc "Notes that a job has left the queue."
  @spec passed(t(), Job.t()) :: t()
  def passed(waiters, job) do
    flushes =
      for flush <- waiters.flushes do
        if job.number < flush.below, do: %{flush | left: flush.left - 1}, else: flush
      end

    %{waiters | flushes: release(flushes, &(&1.left == 0), :ok)}
  end

  @doc """
  Takes the failure of an instance's job. Nobody waits past a deadline, or for a repair.
  Ends such flushes, and returns the jobs of such calls.
  """
  @spec fail(t(), String.t(), {:error, Error.t()}) :: {[Job.t()], t()}
  def fail(waiters, key, failure) do
    now = System.monotonic_time(:millisecond)
    repair? = Error.retry(failure) == :after_repair
    jobs = for {_, {job, deadline}} <- waiters.calls, deadline <= now or (repair? and job.key == key), do: job
    {jobs, %{waiters | flushes: release(waiters.flushes, &(repair? or &1.deadline <= now), failure)}}
  end

  @spec release([map()], (map() -> boolean()), term()) :: [map()]
  defp release(flushes, over?, result) do
    {over, waiting} = Enum.split_with(flushes, over?)
    Enum.each(over, &GenServer.reply(&1.from, result))
    waiting
  end

  @spec deadline() :: integer()
  defp deadline, do: System.monotonic_time(:millisecond) + Config.get().timeout
end
