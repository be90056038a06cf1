defmodule SpexService.Manager.Timeouts do
  @moduledoc false
  # Calls the handler for the timeouts of one specification, while this node has the Lease.
  use GenServer, restart: :temporary, shutdown: 2_000
  alias SpexService.{Config, Handler, Instances, Structs}
  alias SpexService.Manager.{Alarms, Lease, Watch}
  alias SpexService.Queue.Lanes

  # With more messages waiting, alarms are left to the reports.
  @max_behind 10

  defstruct [:module, :lease, :started, watch: %Watch{}, items: [], handled: %{}]

  @typep t :: %__MODULE__{}

  @spec supervisor() :: {module(), keyword()}
  def supervisor, do: {DynamicSupervisor, name: __MODULE__, strategy: :one_for_one}

  @doc "Starts the process for a specification that may time out, unless it runs."
  @spec watch(module()) :: term()
  def watch(module) do
    needed? = module.transition_timeout() != :infinity or not Config.get().apply_specifications
    if needed?, do: DynamicSupervisor.start_child(__MODULE__, {__MODULE__, module})
  end

  @spec start_link(module()) :: GenServer.on_start()
  def start_link(module), do: GenServer.start_link(__MODULE__, module, name: name(module))

  @spec name(module()) :: module()
  def name(module), do: Module.concat(__MODULE__, module)

  @impl true
  def init(module) do
    Process.flag(:trap_exit, true)
    send(self(), :tick)
    {:ok, %__MODULE__{module: module, lease: %Lease{spec: to_string(module)}, started: DateTime.utc_now()}}
  end

  @impl true
  def handle_info(:tick, state) do
    lease = Lease.renew(state.lease)
    Process.send_after(self(), :tick, Config.get().interval)
    state = %{state | lease: lease, handled: Alarms.expire(state.handled)}

    cond do
      not Lease.held?(lease) -> {:noreply, interrupt(state)}
      state.items == [] -> {:noreply, %{state | watch: Watch.keep_open(state.watch, lease.spec, lease.cursor)}}
      true -> {:noreply, state}
    end
  end

  def handle_info({:http, message}, state) do
    {items, watch} = Watch.take(state.watch, message)
    if state.items == [], do: send(self(), :next)
    {:noreply, %{state | watch: watch, items: state.items ++ items}}
  end

  def handle_info(:next, %{items: []} = state) do
    Watch.read_on(state.watch)
    {:noreply, state}
  end

  # One report for each message, so that the lease is renewed in between.
  def handle_info(:next, %{items: [item | later]} = state) do
    standing? = fn _stored, step -> step["timed_out"] end
    outcome = if wanted?(state, item), do: handle(state, item, standing?), else: {:ok, state}

    case outcome do
      {:ok, state} ->
        send(self(), :next)
        cursor = with "" <- item["cursor"], do: state.lease.cursor
        {:noreply, %{state | items: later, lease: %{state.lease | cursor: cursor}}}

      :later ->
        {:noreply, interrupt(state)}
    end
  end

  def handle_info({:alarm, report}, state) do
    with {_, behind} when behind <= @max_behind <- Process.info(self(), :message_queue_len),
         false <- Alarms.handled?(state.handled, report),
         {:ok, state} <- handle(state, report, &Alarms.confirmed?(state.module, &1, &2)) do
      {:noreply, state}
    else
      _ -> {:noreply, state}
    end
  end

  def handle_info(_stray, state), do: {:noreply, state}

  @impl true
  def terminate(_reason, state) do
    Watch.close(state.watch)
    Lease.release(state.lease)
  end

  # The next tick goes on from the cursor.
  @spec interrupt(t()) :: t()
  defp interrupt(state), do: %{state | watch: Watch.close(state.watch), items: []}

  # The read follows the steps that wait in this node's queue, which may withdraw the timeout.
  @spec handle(t(), map(), (map(), map() -> boolean())) :: {:ok, t()} | :later
  defp handle(state, %{"instance" => key, "incarnation" => incarnation} = report, timed_out?) do
    with true <- Lease.held?(state.lease) || :later,
         {:ok, {%{"incarnation" => ^incarnation} = stored, all}} <- Lanes.call(key, fn -> Instances.history(key) end),
         [last | _] = steps <- Instances.until(all, report["seq"]),
         true <- timed_out?.(stored, last) do
      instance = Structs.instance(%{stored | "state" => last["state"]}, steps, key)
      Handler.unattended(key, fn -> Handler.call(state.module, Structs.timeout(instance), self(), true) end)
      {:ok, %{state | handled: Alarms.note(state.handled, report)}}
    else
      :later -> :later
      {:error, %{reason: reason}} when reason != :instance_identifier_not_found -> :later
      _gone_or_in_time -> {:ok, state}
    end
  end

  @spec wanted?(t(), map()) :: boolean()
  defp wanted?(state, %{"time" => time} = report) do
    since_start? = DateTime.compare(Structs.time(time), state.started) != :lt
    (since_start? or Config.get().check_transition_timeouts_on_start?) and not Alarms.handled?(state.handled, report)
  end

  defp wanted?(_state, _cursor), do: false
end
