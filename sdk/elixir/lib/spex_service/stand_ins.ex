defmodule SpexService.StandIns do
  @moduledoc false
  # Without the library, the package defines the library's names, so that an application keeps its calls and patterns.

  @doc "Mix has fetched the library by now, or has loaded its project from a path. It may compile the library later."
  @spec needed?() :: boolean()
  def needed? do
    deps_path = List.keymember?(Application.started_applications(), :mix, 0) && apply(Mix.Project, :deps_path, [])
    fetched? = deps_path && File.exists?(Path.join(deps_path, "spex/mix.exs"))
    not (fetched? or Enum.any?([Spex.MixProject, Spex.Specification], &Code.ensure_loaded?/1))
  end

  @doc "Mix does not compile the package again if the library comes or goes."
  @spec check!() :: nil
  def check! do
    compiled? = Spex in List.wrap(Application.spec(:spex_client, :modules))
    twice? = compiled? and Code.ensure_loaded?(Spex.Specification)

    if twice? or not Code.ensure_loaded?(Spex.ImplModel) do
      raise "lts_spex was added or removed after spex_client was compiled: " <>
              "run `mix deps.clean --unused` and `mix deps.clean --build spex_client`"
    end
  end
end

if SpexService.StandIns.needed?() do
  for name <- [Spex.Errors.TransitionError, Spex.Errors.InstanceError, Spex.Errors.ImplModelError] do
    defmodule name do
      @moduledoc "An error that the library has too. `message` is the explanation of the cluster."
      defexception [:reason, :context, message: ""]
      @type t :: %__MODULE__{reason: atom(), context: map() | nil, message: String.t()}
    end
  end

  defmodule Spex.InstanceManager.Instance do
    @moduledoc "An instance, with `{action, state, time}` for each step that the cluster keeps, the newest first."
    defstruct [:specification, :identifier, :meta, :current_state, :transitions]
    @type t :: %__MODULE__{}
  end

  defmodule Spex.ImplModel do
    @moduledoc "The model of a specification. `transitions` is a `MapSet` of `{from, action, to}`."
    defstruct [:specification, :transitions, :learning_mode?]
    @type t :: %__MODULE__{}
  end

  for module <- [Spex, Spex.InstanceManager.DistributedInstanceManager] do
    defmodule module do
      @moduledoc "The functions of `SpexService`, under a name of the library."
      for {name, arity} <- SpexService.__info__(:functions) do
        defdelegate unquote(name)(unquote_splicing(Macro.generate_arguments(arity, __MODULE__))), to: SpexService
      end
    end
  end
end
