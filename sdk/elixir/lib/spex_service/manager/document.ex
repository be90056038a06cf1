defmodule SpexService.Manager.Document do
  @moduledoc false
  # A specification as the cluster takes and returns it.
  alias SpexService.Manager.Definition

  @everywhere "timeout_in_terminal_states"

  @typep release :: {document :: map(), model :: [Definition.transition()]}

  @spec new(module(), Definition.mode()) :: map()
  def new(module, mode) do
    document = %{
      "name" => to_string(module),
      "model" => "learned",
      "on_missing_model" => "reject",
      "transitions" => Enum.map(module.transitions(), &transition/1),
      "prune_timeout" => duration(module.prune_timeout()),
      "prunable_states" => states(module.prunable_states())
    }

    # A learning model takes a state for terminal until an instance has left it. So the specification must say.
    if mode == :sealed do
      with_timeout(document, module.transition_timeout(), [])
    else
      document
      |> Map.put(@everywhere, true)
      |> with_timeout(module.transition_timeout(), terminal_states(document["transitions"]))
    end
  end

  @spec transition({atom(), atom(), atom()}) :: Definition.transition()
  def transition({from, action, to}), do: %{"from" => "#{from}", "action" => "#{action}", "to" => "#{to}"}

  @doc "The settings of the newer release, with the transitions of both. No state times out in which either ends."
  @spec widen(release(), release(), timeout()) :: map()
  def widen({document, model} = newer, {older_document, older_model} = older, timeout) do
    transitions = Enum.uniq(transitions(document) ++ transitions(older_document) ++ bridge(document, older_document))
    left = MapSet.new(transitions ++ model ++ older_model, & &1["from"])
    untimed = Enum.filter(ends(newer) ++ ends(older), &(document[@everywhere] || &1 in left))
    wide = with_timeout(Map.put(document, "transitions", transitions), timeout, untimed)
    if model == [] or older_model -- model == [], do: wide, else: for_other_models(wide)
  end

  @spec terminal_states([Definition.transition()]) :: [String.t()]
  def terminal_states(transitions) do
    left = MapSet.new(transitions, & &1["from"])
    for %{"to" => state} <- transitions, state not in left, uniq: true, do: state
  end

  @spec ends(release()) :: [String.t()]
  defp ends({document, model}) do
    untimed = for {state, "none"} <- document["timeouts"] || %{}, do: state
    if document[@everywhere], do: untimed, else: untimed ++ terminal_states(model)
  end

  # A specification has one initial state, so that state also gets the older release's first steps.
  @spec bridge(map(), map()) :: [Definition.transition()]
  defp bridge(newer, older) do
    for %{"from" => initial} <- Enum.take(transitions(newer), 1),
        %{"from" => older_initial} <- Enum.take(transitions(older), 1),
        %{"from" => ^older_initial} = first <- transitions(older),
        do: %{first | "from" => initial}
  end

  # YAML by hand may have other lines too.
  @spec transitions(map()) :: [Definition.transition()]
  defp transitions(document), do: for(%{"from" => _, "to" => _} = line <- document["transitions"] || [], do: line)

  # Makes a version of its own, so that its model can differ.
  @spec for_other_models(map()) :: map()
  defp for_other_models(document) do
    [release | _] = String.split(document["description"] || "", ",")
    Map.put(document, "description", release <> ", with the ways of other releases")
  end

  @spec with_timeout(map(), timeout(), [String.t()]) :: map()
  defp with_timeout(document, :infinity, _untimed),
    do: Map.drop(document, ["transition_timeout", "timeouts", @everywhere])

  defp with_timeout(document, timeout, untimed),
    do: Map.merge(document, %{"transition_timeout" => duration(timeout), "timeouts" => Map.new(untimed, &{&1, "none"})})

  @spec duration(timeout()) :: String.t()
  defp duration(:infinity), do: "infinity"
  defp duration(ms), do: "#{max(ms, 1)}ms"

  @spec states([atom()] | :all | :terminal) :: [String.t()] | String.t()
  defp states([]), do: "none"
  defp states(list) when is_list(list), do: Enum.map(list, &to_string/1)
  defp states(which), do: to_string(which)
end
