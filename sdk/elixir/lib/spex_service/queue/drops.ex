defmodule SpexService.Queue.Drops do
  @moduledoc false
  # A dropped step is counted, and a notice takes its place in the queue. So the cluster lists the step as not checked,
  # and does not accuse the later steps of its instance.
  require Logger
  alias SpexService.{Config, Error}
  alias SpexService.Queue.{Job, Tally}
  alias SpexService.Transport.HTTP

  # Beyond the first number, the drops of an instance share a notice. Beyond the second, all share one without an id.
  @exact_notices 10_000
  @max_notices 100_000

  @doc "Counts a step as dropped, and returns its notice if there is room."
  @spec drop(Job.t(), String.t()) :: Job.t() | nil
  def drop(job, why) do
    total = Tally.add(:dropped, 1)
    if Tally.log?(:drop_logged), do: Logger.error("Spex: dropped a step of #{job.key}, and #{total} in all: #{why}")

    case Tally.get(:notices) do
      count when count < @max_notices -> notice(job, job.step)
      @max_notices -> notice(job, Map.take(job.step, [:event_time]))
      _ -> nil
    end
  end

  @doc "Whether a job should also stand for the next drop. The notice of a beginning must keep its action."
  @spec shared?(Job.t() | nil) :: boolean()
  def shared?(%{step: %{action: "__initialisation__"}}), do: false
  def shared?(job), do: match?(%{kind: :notice}, job) and Tally.get(:notices) >= @exact_notices

  @doc "Lets a notice stand for any steps from its time until it arrives."
  @spec widen(Job.t()) :: Job.t()
  def widen(notice), do: notice(notice, Map.take(notice.step, [:id, :event_time]))

  @doc "Drops what a stopping lane has left, and tries once to say so before a deadline of the monotonic clock."
  @spec abandon([Job.t()], integer()) :: :ok
  def abandon(jobs, deadline) do
    count = Enum.count(jobs, &(&1.kind == :step))
    total = Tally.add(:dropped, count)
    if count > 0, do: Logger.error("Spex: dropped #{count} steps at the shutdown, and #{total} in all")
    steps = for %{step: %{} = step} <- jobs, do: step
    for some <- Enum.chunk_every(steps, 1_000), System.monotonic_time(:millisecond) < deadline, do: tell(some)
    :ok
  end

  @spec notice(Job.t(), map()) :: Job.t()
  defp notice(job, step),
    do: %Job{key: job.key, number: job.number, kind: :notice, step: step, run: fn -> tell([step]) end}

  @spec tell([map()]) :: :ok | {:error, Error.t()}
  defp tell(steps) do
    dropped = %{namespace: Config.get().namespace, run: Tally.get(:run), count: Tally.get(:dropped), steps: steps}
    with {:ok, _} <- HTTP.having(HTTP.post("/v1/transitions:batch", %{dropped: [dropped]}), "results"), do: :ok
  end
end
