defmodule SpexService.Queue.Backlog do
  @moduledoc false
  # The jobs of a lane, in one queue for each instance. An instance is ready, under way, or parked after a failure.
  # So between the attempts at a step that must wait, other instances go on.
  alias SpexService.Queue.{Job, Tally}

  defstruct [:ready, :parked, queues: %{}, size: 0, steps: 0]

  @type t :: %__MODULE__{}
  @typep key :: String.t()

  @spec new() :: t()
  def new, do: %__MODULE__{ready: :queue.new(), parked: :queue.new()}

  @spec add(t(), Job.t()) :: t()
  def add(backlog, %{key: key} = job) do
    ready = if Map.has_key?(backlog.queues, key), do: backlog.ready, else: :queue.in(key, backlog.ready)
    queues = Map.update(backlog.queues, key, :queue.from_list([job]), &:queue.in(job, &1))
    count(%{backlog | queues: queues, ready: ready}, job, 1)
  end

  @doc "Takes the next instance, until `done/2` or `park/3`, and returns its first job."
  @spec take(t(), :ready | :parked) :: {Job.t() | nil, t()}
  def take(backlog, line) do
    case :queue.out(Map.fetch!(backlog, line)) do
      {{:value, key}, rest} -> {:queue.get(backlog.queues[key]), %{backlog | line => rest}}
      {:empty, _} -> {nil, backlog}
    end
  end

  @spec done(t(), key()) :: t()
  def done(backlog, key) do
    {{:value, job}, rest} = :queue.out(backlog.queues[key])
    backlog = count(backlog, job, -1)

    if :queue.is_empty(rest),
      do: %{backlog | queues: Map.delete(backlog.queues, key)},
      else: %{backlog | queues: %{backlog.queues | key => rest}, ready: :queue.in(key, backlog.ready)}
  end

  @spec park(t(), key(), :first | :last) :: t()
  def park(backlog, key, :first), do: %{backlog | parked: :queue.in_r(key, backlog.parked)}
  def park(backlog, key, :last), do: %{backlog | parked: :queue.in(key, backlog.parked)}

  @doc "Puts a job in the place of another. It is quick for the last job of an instance."
  @spec replace(t(), Job.t(), Job.t()) :: t()
  def replace(backlog, old, new) do
    queues = Map.update!(backlog.queues, old.key, &swap(&1, old.number, new))
    %{backlog | queues: queues} |> count(old, -1) |> count(new, 1)
  end

  @doc "Removes a job, while no instance is under way."
  @spec remove(t(), Job.t()) :: t()
  def remove(backlog, %{key: key} = job) do
    rest = :queue.filter(&(&1.number != job.number), backlog.queues[key])
    backlog = count(backlog, job, -1)

    if :queue.is_empty(rest) do
      queues = Map.delete(backlog.queues, key)
      %{backlog | queues: queues, ready: :queue.delete(key, backlog.ready), parked: :queue.delete(key, backlog.parked)}
    else
      %{backlog | queues: %{backlog.queues | key => rest}}
    end
  end

  @spec last(t(), key()) :: Job.t() | nil
  def last(backlog, key), do: if(Map.has_key?(backlog.queues, key), do: :queue.get_r(backlog.queues[key]))

  @spec jobs(t()) :: [Job.t()]
  def jobs(backlog), do: Enum.flat_map(Map.values(backlog.queues), &:queue.to_list/1)

  @spec swap(:queue.queue(), non_neg_integer(), Job.t()) :: :queue.queue()
  defp swap(queue, number, new) do
    case :queue.out_r(queue) do
      {{:value, %{number: ^number}}, earlier} -> :queue.in(new, earlier)
      {{:value, later}, earlier} -> :queue.in(later, swap(earlier, number, new))
    end
  end

  @spec count(t(), Job.t(), 1 | -1) :: t()
  defp count(backlog, job, sign) do
    Tally.add(:bytes, sign * job.bytes)
    if job.kind == :notice, do: Tally.add(:notices, sign)
    steps = if job.kind == :step, do: backlog.steps + sign, else: backlog.steps
    %{backlog | size: backlog.size + sign, steps: steps}
  end
end
