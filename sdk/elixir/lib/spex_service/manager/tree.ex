defmodule SpexService.Manager.Tree do
  @moduledoc false
  # The processes of the manager.
  use Supervisor
  alias SpexService.{Config, InstanceManager, Results}
  alias SpexService.Manager.{Definition, Registrar, Specifications, Timeouts}
  alias SpexService.Queue.Lanes

  @spec start_link(keyword()) :: Supervisor.on_start()
  def start_link(opts), do: Supervisor.start_link(__MODULE__, Config.new!(opts, :manager), name: InstanceManager)

  @impl true
  def init(config) do
    # Outside a release, the first timeout would wait for modules to load.
    :code.ensure_modules_loaded(Enum.flat_map([:spex, :spex_client], &List.wrap(Application.spec(&1, :modules))))
    models = Definition.models!(config)
    System.at_exit(fn _ -> Results.guarded(&resign/0) end)
    Lanes.prepare(config)
    Specifications.create_table()
    start = %{id: Specifications, start: {Specifications, :start, [Definition.discover() ++ Map.keys(models)]}}
    # The lanes stop before the registrars, for which their last steps may wait.
    lanes = %{id: Lanes, type: :supervisor, start: {Lanes, :start_link, []}}

    children =
      if config.disabled, do: [lanes], else: [Timeouts.supervisor(), Registrar.supervisor(models), lanes, start]

    # The table must not outlast the registrars, so the manager restarts only as a whole.
    Supervisor.init(children, strategy: :one_for_one, max_restarts: 0)
  end

  # A script or a Mix task ends without stopping its supervisors, and must hand its leases over.
  @spec resign() :: term()
  defp resign, do: Enum.each([Registrar, Timeouts], &Supervisor.terminate_child(InstanceManager, &1))
end
