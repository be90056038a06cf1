defmodule SpexService.Manager.Alarms do
  @moduledoc false
  # The cluster reports a timeout a few milliseconds later than the library, which matters if the timeout is short.
  # So a node sets an alarm for each of its own steps. Only the first of alarm and report reaches the handler.
  alias SpexService.Structs
  alias SpexService.Manager.{Specifications, Timeouts}

  @short_ms 1_000
  @remembered_s 120
  @fields ["instance", "incarnation", "seq"]

  @typedoc "The timeouts that were handled lately."
  @type t :: %{map() => until :: integer()}

  @doc "Has `{:alarm, report}` sent when a stored step times out."
  @spec set(map(), String.t()) :: term()
  def set(step, event_time) do
    with module when module != nil <- Specifications.module(step["spec"]),
         timeout when timeout <= @short_ms <- module.transition_timeout() do
      passed = DateTime.diff(DateTime.utc_now(), Structs.time(event_time), :microsecond)
      due = Integer.floor_div(System.monotonic_time(:microsecond) - passed, 1000) + timeout
      report = step |> Map.put("instance", step["id"]) |> Map.take(@fields)
      if passed in 0..(1000 * timeout), do: Process.send_after(Timeouts.name(module), {:alarm, report}, due, abs: true)
    end
  end

  @doc "Whether no step has followed, and the cluster allows no more time than the module."
  @spec confirmed?(module(), map(), map()) :: boolean()
  def confirmed?(module, %{"seq" => seq, "deadline" => deadline}, %{"seq" => seq} = step) when deadline != nil,
    do: DateTime.diff(Structs.time(deadline), Structs.time(step["time"]), :millisecond) <= module.transition_timeout()

  def confirmed?(_module, _stored, _step), do: false

  @spec handled?(t(), map()) :: boolean()
  def handled?(handled, report), do: Map.has_key?(handled, Map.take(report, @fields))

  @spec note(t(), map()) :: t()
  def note(handled, report),
    do: Map.put(handled, Map.take(report, @fields), System.monotonic_time(:second) + @remembered_s)

  @spec expire(t()) :: t()
  def expire(handled), do: Map.filter(handled, fn {_, until} -> until > System.monotonic_time(:second) end)
end
