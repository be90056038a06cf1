defmodule SpexService.InstanceManager do
  @moduledoc """
  An instance manager for the library `lts_spex` that keeps its instances in a Spex cluster:

      config :spex, instance_manager: SpexService.InstanceManager

  The manager has the functions of `SpexService`, and the options in `SpexService.Config`. It also brings the modules
  with `use Spex.Specification` and their models to the cluster, and calls their `error_handler/2`.

  ## Differences from the library's managers

  The main ones are in docs/elixir.md#differences-from-the-library of Spex. In addition:

  - The context of a deviation also has an `:explanation`.
  - The `SpexService.Error` of a beginning goes to your handler, and that of a transition to the library's default one.
  - A handler may call `Spex`. In the handler of an asynchronous step, all steps are asynchronous.
  - About a missing model, the handler is asked once for the cluster. If it refuses, the instance does not begin.
  - Timeouts wait while no replica runs, unless `:check_transition_timeouts_on_start?` is `false`.
  - The cluster prunes on time, and ignores `prune_interval`. `:terminal` needs a sealed model.
  - With `:test_mode?`, each run gets a new namespace.
  - A state or an action is an atom other than `nil`. An empty list of instances is `{:ok, []}`.
  - Once stored data has filled a twentieth of the atom table, unknown names and their metadata come back as text.
  - The metadata of other programs' instances comes back as text, and makes `delete_instances/1` raise an error.
  """
  alias SpexService.Error
  alias SpexService.Manager.Tree

  # mix.exs loads this file alone, so the module only delegates.
  @compile {:no_warn_undefined, [SpexService, Tree]}
  @compile {:autoload, true}

  @doc "Describes the manager for a supervisor."
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(opts), do: %{id: __MODULE__, type: :supervisor, start: {__MODULE__, :start_link, [opts]}}

  @doc "Starts the manager, also while the cluster is down. A wrong option or model file stops the start."
  @spec start_link(keyword()) :: Supervisor.on_start()
  defdelegate start_link(opts), to: Tree

  @spec init_instance(SpexService.spec(), SpexService.id(), term(), atom()) :: SpexService.result()
  defdelegate init_instance(spec, id, meta \\ nil, state \\ nil), to: SpexService

  @spec init_instance!(SpexService.spec(), SpexService.id(), term(), atom()) :: :ok
  defdelegate init_instance!(spec, id, meta \\ nil, state \\ nil), to: SpexService

  @spec init_instance_async(SpexService.spec(), SpexService.id(), term(), atom()) :: :ok
  defdelegate init_instance_async(spec, id, meta \\ nil, state \\ nil), to: SpexService

  @spec transition(SpexService.id(), atom(), atom(), SpexService.evidence()) :: SpexService.result()
  defdelegate transition(id, action, state, opts \\ []), to: SpexService

  @spec transition!(SpexService.id(), atom(), atom(), SpexService.evidence()) :: :ok
  defdelegate transition!(id, action, state, opts \\ []), to: SpexService

  @spec transition_async(SpexService.id(), atom(), atom(), SpexService.evidence()) :: :ok
  defdelegate transition_async(id, action, state, opts \\ []), to: SpexService

  @spec mock_instance!(SpexService.spec(), SpexService.id(), atom(), term()) :: :ok
  defdelegate mock_instance!(spec, id, state, meta \\ nil), to: SpexService

  @spec get_instance(SpexService.id()) :: {:ok, struct()} | {:error, Exception.t()}
  defdelegate get_instance(id), to: SpexService

  @spec all_instances(SpexService.spec() | nil) :: {:ok, [struct()]} | {:error, Error.t()}
  defdelegate all_instances(spec \\ nil), to: SpexService

  @spec delete_instance(SpexService.id()) :: :ok | {:error, Error.t()}
  defdelegate delete_instance(id), to: SpexService

  @spec delete_instances((struct() -> as_boolean(term()))) :: :ok | {:error, Error.t()}
  defdelegate delete_instances(filter), to: SpexService

  @spec all_impl_models() :: {:ok, [struct()]} | {:error, Error.t()}
  defdelegate all_impl_models, to: SpexService

  @spec export_impl_models() :: {:ok, [{String.t(), String.t()}]} | {:error, Error.t()}
  defdelegate export_impl_models, to: SpexService
end
