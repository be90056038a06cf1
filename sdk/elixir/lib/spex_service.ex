defmodule SpexService do
  @moduledoc """
  The functions of the instance managers of the Elixir library Spex (`lts_spex`), on a Spex cluster.

  With the library, configure `SpexService.InstanceManager`. Without it, apply your specifications as YAML, and start
  this module:

      children = [{SpexService, url: "http://127.0.0.1:7380"}]

      :ok = SpexService.init_instance(:order, {:order, 17}, %{customer: "ann"})
      :ok = SpexService.transition({:order, 17}, :checkout, :pending)

  Calls about one instance arrive in the order in which a node makes them, also asynchronous ones.
  A read sees the calls that the node made before it. `SpexService.Config` lists the options.
  """
  alias SpexService.{Config, Error, Handler, Instances, Models, Steps, Terms}
  alias SpexService.Queue.Lanes

  @typedoc "A module with `use Spex.Specification`, or the name of a specification in the cluster."
  @type spec :: atom() | String.t()
  @typedoc "Any term that identifies an instance among all specifications."
  @type id :: term()
  @typedoc "An error is an exception, unless an `error_handler/2` returns another term."
  @type result :: :ok | {:error, term()}
  @typedoc "A value that rules read. The struct is a `Decimal`. A field with `nil` is left out."
  @type value :: number() | String.t() | boolean() | atom() | DateTime.t() | Date.t() | struct()
  @typedoc "The data of a step: beyond 16 fields or 1 KiB, the largest fields are left out."
  @type data :: %{optional(atom() | String.t()) => value()} | keyword(value())
  @typedoc """
  The version that a step gave the row of its instance, its time, and its data. Take them while you hold the row.
  """
  @type evidence :: [version: non_neg_integer(), time: DateTime.t(), data: data()]

  @doc "Describes the client for a supervisor."
  @spec child_spec(keyword()) :: Supervisor.child_spec()
  def child_spec(opts), do: %{id: __MODULE__, type: :supervisor, start: {__MODULE__, :start_link, [opts]}}

  @doc "Starts the client, also while the cluster is down. A wrong option raises an error."
  @spec start_link(keyword()) :: Supervisor.on_start()
  def start_link(opts) do
    Lanes.prepare(Config.new!(opts, :service))
    Lanes.start_link()
  end

  @doc "Begins an instance, by default in the initial state of its specification."
  @spec init_instance(spec(), id(), term(), atom()) :: result()
  def init_instance(spec, id, meta \\ nil, state \\ nil), do: Lanes.call(Steps.init(spec, id, meta, state))

  @doc "Like `init_instance/4`, but raises the error."
  @spec init_instance!(spec(), id(), term(), atom()) :: :ok
  def init_instance!(spec, id, meta \\ nil, state \\ nil), do: ok!(init_instance(spec, id, meta, state))

  @doc "Like `init_instance/4`, but only queues the beginning."
  @spec init_instance_async(spec(), id(), term(), atom()) :: :ok
  def init_instance_async(spec, id, meta \\ nil, state \\ nil), do: Lanes.cast(Steps.init(spec, id, meta, state))

  @doc "Reports a step, and waits for its verdict. A forbidden step is stored too, so do not report it again."
  @spec transition(id(), atom(), atom(), evidence()) :: result()
  def transition(id, action, state, opts \\ []), do: Lanes.call(Steps.transition(id, action, state, opts))

  @doc "Like `transition/4`, but raises the error."
  @spec transition!(id(), atom(), atom(), evidence()) :: :ok
  def transition!(id, action, state, opts \\ []), do: ok!(transition(id, action, state, opts))

  @doc """
  Like `transition/4`, but returns `{:unchecked, why}` in place of `:ok` if the step is a possible deviation, or was not
  fully checked.
  """
  @spec check(id(), atom(), atom(), evidence()) :: result() | {:unchecked, String.t()}
  def check(id, action, state, opts \\ []) do
    job = Steps.transition(id, action, state, opts)

    if Config.get().disabled || Handler.blocks_lane?(),
      do: with(:ok <- Lanes.call(job), do: {:unchecked, "The client is disabled, or has only queued the step."}),
      else: Lanes.call(Steps.tell_unchecked(job))
  end

  @doc "Like `transition/4`, but only queues the step."
  @spec transition_async(id(), atom(), atom(), evidence()) :: :ok
  def transition_async(id, action, state, opts \\ []), do: Lanes.cast(Steps.transition(id, action, state, opts))

  @doc "Puts an instance into a state without any check, for tests. It replaces an instance with this identifier."
  @spec mock_instance!(spec(), id(), atom(), term()) :: :ok
  def mock_instance!(spec, id, state, meta \\ nil), do: ok!(Lanes.call(Steps.mock(spec, id, state, meta)))

  @doc "Reads a `Spex.InstanceManager.Instance` with its history."
  @spec get_instance(id()) :: {:ok, struct()} | {:error, Exception.t()}
  defdelegate get_instance(id), to: Instances, as: :get

  @doc "Reads every instance with its history, one request each. `spex instance list` is the quicker way to search."
  @spec all_instances(spec() | nil) :: {:ok, [struct()]} | {:error, Error.t()}
  defdelegate all_instances(spec \\ nil), to: Instances, as: :all

  @doc "Returns `:ok` also if there is no such instance."
  @spec delete_instance(id()) :: :ok | {:error, Error.t()}
  defdelegate delete_instance(id), to: Instances, as: :delete

  @doc """
  Deletes the instances for which `filter` is true, even if they have taken a step since the filter saw them.
  After an error, the earlier instances stay deleted.

  If an instance can be read only as text, this raises an error and deletes nothing, since a filter could misjudge it.
  """
  @spec delete_instances((struct() -> as_boolean(term()))) :: :ok | {:error, Error.t()}
  defdelegate delete_instances(filter), to: Instances, as: :delete_matching

  @doc "Reads the `Spex.ImplModel` of the newest version of each specification."
  @spec all_impl_models() :: {:ok, [struct()]} | {:error, Error.t()}
  defdelegate all_impl_models, to: Models, as: :all

  @doc "Returns `{file name, content}` for each model. The library and `spex check` read these files."
  @spec export_impl_models() :: {:ok, [{String.t(), String.t()}]} | {:error, Error.t()}
  defdelegate export_impl_models, to: Models, as: :export

  @doc "Waits until the queued steps have arrived, and their handlers have run. In an outage, it fails like a step."
  @spec flush() :: :ok | {:error, Error.t()}
  defdelegate flush, to: Lanes

  @doc "Counts the steps that wait in the queue, and those that the client has dropped since its start."
  @spec stats() :: %{waiting: non_neg_integer(), dropped: non_neg_integer()}
  defdelegate stats, to: Lanes

  @doc "How a term of the application is written in the cluster, where all names are text."
  @spec text(term()) :: String.t()
  defdelegate text(term), to: Terms

  @spec ok!(result()) :: :ok
  defp ok!(:ok), do: :ok
  defp ok!({:error, error}) when is_exception(error), do: raise(error)
  defp ok!({:error, other}), do: raise(inspect(other))
end
