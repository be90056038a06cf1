defmodule SpexService.Manager.Definition do
  @moduledoc false
  # What this release of the application says about a specification: its module, and its model file if there is one.
  alias SpexService.{Config, Handler, Identifier}
  alias SpexService.Manager.Document

  @callbacks [:transitions, :transition_timeout, :prune_timeout, :prunable_states]

  defstruct [:name, :document, :mode, :transitions, :timeout, :digest, :app_version]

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
    document = Document.new(module, mode)
    transitions = if model, do: Enum.map(Enum.sort(model.transitions), &Document.transition/1), else: []
    digest = digest({document, mode, transitions})

    %__MODULE__{
      name: to_string(module),
      # Each release has a version of its own, in which its finished instances stay finished.
      document: Map.put(document, "description", "From the Elixir release #{digest}"),
      mode: mode,
      transitions: transitions,
      timeout: module.transition_timeout(),
      digest: digest,
      app_version: to_string(Application.spec(Application.get_application(module), :vsn))
    }
  end

  # The text of an identifier is the same on all nodes.
  @spec digest(term()) :: String.t()
  defp digest(content), do: Base.encode16(binary_part(:crypto.hash(:sha256, Identifier.text(content, :distinct)), 0, 8))

  @spec mode(struct() | nil) :: mode()
  defp mode(nil), do: :no_file
  defp mode(model), do: if(model.learning_mode? or Config.get().test_mode?, do: :learning, else: :sealed)
end
