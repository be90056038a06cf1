defmodule SpexService.Manager.Definition do
  @moduledoc false
  # What this release of the application says about a specification: its module, and its model file if there is one.
  alias SpexService.{Config, Handler, Identifier}

  @callbacks [:transitions, :terminal_states, :transition_timeout, :prune_timeout, :prunable_states]

  defstruct [:name, :document, :mode, :transitions, :digest, :app_version]

  @type transition :: %{String.t() => String.t()}
  @type mode :: :sealed | :learning | :no_file
  @type t :: %__MODULE__{mode: mode(), transitions: [transition()]}

  @spec specification?(term()) :: boolean()
  def specification?(module), do: Enum.all?(@callbacks, &Handler.find(module, &1, 0))

  @doc "The specifications of the applications that depend on the library or on this package."
  @spec discover() :: [module()]
  def discover do
    for {app, _, _} <- Application.loaded_applications(),
        Enum.any?(Application.spec(app, :applications), &(&1 in [:spex, :spex_client])),
        module <- Application.spec(app, :modules),
        specification?(module),
        do: module
  end

  @doc "Lets the library read its model files."
  @spec models!(Config.t()) :: %{module() => struct()}
  def models!(config) do
    load = Handler.find(Spex.ImplModelStore, :load, 1)

    case load && load.(config.impl_models_dir) do
      nil -> %{}
      {:ok, models} -> Map.new(models, &{&1.specification, &1})
      {:error, error} -> raise error
    end
  end

  @spec new(module(), struct() | nil) :: t()
  def new(module, model) do
    mode = mode(model)
    document = Map.merge(document(module), timeouts(module, mode))
    transitions = if model, do: Enum.sort(Enum.map(model.transitions, &names/1)), else: []

    %__MODULE__{
      name: document.name,
      document: document,
      mode: mode,
      transitions: for([from, action, to] <- transitions, do: %{"from" => from, "action" => action, "to" => to}),
      digest: digest({document, mode, transitions}),
      app_version: to_string(Application.spec(Application.get_application(module), :vsn))
    }
  end

  # The text of an identifier is the same on all nodes.
  @spec digest(term()) :: String.t()
  defp digest(content), do: Base.encode16(binary_part(:crypto.hash(:sha256, Identifier.text(content, :distinct)), 0, 8))

  @spec document(module()) :: map()
  defp document(module) do
    %{
      name: to_string(module),
      model: "learned",
      on_missing_model: "reject",
      transitions: Enum.map(module.transitions(), &names/1),
      transition_timeout: duration(module.transition_timeout()),
      prune_timeout: duration(module.prune_timeout()),
      prunable_states: states(module.prunable_states())
    }
  end

  # A learning model takes a state for terminal until an instance has left it. So the specification must say.
  @spec timeouts(module(), mode()) :: map()
  defp timeouts(module, mode) do
    if mode == :sealed or module.transition_timeout() == :infinity,
      do: %{},
      else: %{timeout_in_terminal_states: true, timeouts: Map.new(module.terminal_states(), &{&1, "none"})}
  end

  @spec mode(struct() | nil) :: mode()
  defp mode(nil), do: :no_file
  defp mode(model), do: if(model.learning_mode? or Config.get().test_mode?, do: :learning, else: :sealed)

  @spec names({atom(), atom(), atom()}) :: [String.t()]
  defp names(transition), do: Enum.map(Tuple.to_list(transition), &to_string/1)

  @spec duration(timeout()) :: String.t()
  defp duration(:infinity), do: "infinity"
  defp duration(ms), do: "#{max(ms, 1)}ms"

  @spec states([atom()] | :all | :terminal) :: [String.t()] | String.t()
  defp states([]), do: "none"
  defp states(list) when is_list(list), do: Enum.map(list, &to_string/1)
  defp states(which), do: to_string(which)
end
