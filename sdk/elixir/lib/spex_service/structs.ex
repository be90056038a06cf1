defmodule SpexService.Structs do
  @moduledoc false
  # Turns responses into the library's structs. The library is compiled after this package, so `struct/2` builds them.
  # It leaves out `message`, which only the stand-ins have.
  alias Spex.Errors.{ImplModelError, InstanceError, TransitionError}
  alias SpexService.{Error, Terms}

  @doc "`steps` has the newest first. An instance that can be read only as text gets `id` as its identifier."
  @spec instance(map(), [map()], term()) :: struct()
  def instance(stored, steps, id) do
    {spec, id, meta} =
      case Terms.unpack(stored["meta"]) do
        {_, _, _} = terms -> terms
        _only_text -> {Terms.atom(stored["spec"]), id, stored["meta"]}
      end

    struct(Spex.InstanceManager.Instance,
      specification: spec,
      identifier: id,
      meta: meta,
      current_state: Terms.atom(stored["state"]),
      transitions: Enum.map(steps, &record/1)
    )
  end

  @spec model(map()) :: struct()
  def model(%{"info" => info, "transitions" => transitions}) do
    struct(Spex.ImplModel,
      specification: Terms.atom(info["spec"]),
      transitions: MapSet.new(transitions, &transition(&1["from"], &1["action"], &1["to"])),
      learning_mode?: info["mode"] != "MODEL_MODE_SEALED"
    )
  end

  @spec deviation(atom(), map(), struct()) :: Exception.t()
  def deviation(reason, step, instance) do
    transition = transition(step["from_state"], step["action"], step["state"])
    context = %{instance: instance, deviating_transition: transition, explanation: step["explanation"]}
    struct(TransitionError, reason: reason, context: context, message: step["explanation"])
  end

  @spec timeout(struct()) :: Exception.t()
  def timeout(instance) do
    message = "#{inspect(instance.identifier)} has timed out"
    struct(TransitionError, reason: :transition_timeout, context: %{instance: instance}, message: message)
  end

  @doc "Gives an error of the cluster the shape that it has in the library."
  @spec error(Exception.t(), term()) :: Exception.t()
  def error(%Error{reason: reason, message: message}, id)
      when reason in [:instance_identifier_not_found, :instance_identifier_already_in_use],
      do: struct(InstanceError, reason: reason, context: %{instance_identifier: id}, message: message)

  def error(%Error{reason: :impl_model_not_found, message: message}, _id),
    do: struct(ImplModelError, reason: :impl_model_not_found, message: message)

  def error(other, _id), do: other

  @spec time(String.t()) :: DateTime.t()
  def time(text) do
    {:ok, time, _offset} = DateTime.from_iso8601(text)
    time
  end

  @spec record(map()) :: tuple()
  defp record(step),
    do: {Terms.atom(step["action"]), Terms.atom(step["state"]), time(step["event_time"] || step["time"])}

  @spec transition(String.t(), String.t(), String.t()) :: tuple()
  defp transition(from, action, to), do: {Terms.atom(from), Terms.atom(action), Terms.atom(to)}
end
