defmodule SpexService.Queue.Worker do
  @moduledoc false
  # Makes the attempts of a lane, so that the lane itself always responds.
  alias SpexService.{Error, Handler, Results}
  alias SpexService.Queue.Job

  @doc "The worker takes jobs as messages, and answers each with `{:done, result}` or `{:failed, error}`."
  @spec start_link() :: pid()
  def start_link, do: spawn_link(__MODULE__, :work, [self()])

  @spec work(pid()) :: no_return()
  def work(lane) do
    Handler.block_lane()

    receive do
      %Job{} = job -> send(lane, attempt(job))
      _late_response -> :ok
    end

    work(lane)
  end

  @spec attempt(Job.t()) :: {:done | :failed, term()}
  defp attempt(job) do
    result = Results.guarded(job.run)

    cond do
      Error.retry(result) != :never -> {:failed, result}
      job.waiter -> {:done, result}
      true -> {:done, Handler.unattended(job.key, fn -> job.finish.(Results.resume(result)) end)}
    end
  end
end
