defmodule Support.App do
  @moduledoc "A node of an application, in a virtual machine of its own with room for 65,536 atoms."
  alias SpexService.InstanceManager

  @doc "Takes the options of `Parcel` and of the manager, and the `:version` of the application."
  @spec start(keyword()) :: pid()
  def start(opts \\ []) do
    app = new()
    :ok = call(app, __MODULE__, :boot, [with_defaults(opts)])
    app
  end

  @doc "Like `start/1`, but does not wait until the specification is in the cluster."
  @spec launch(keyword()) :: pid()
  def launch(opts), do: tap(new(), &:peer.cast(&1, __MODULE__, :boot, [with_defaults(opts)]))

  @spec boot(keyword()) :: :ok
  def boot(opts) do
    {:ok, _} = Application.ensure_all_started(:logger)
    version = to_charlist(opts[:version] || "1.0.0")
    :ok = :application.load({:application, :shop, vsn: version, modules: [Parcel], applications: [:spex_client]})

    {:ok, tree} =
      Supervisor.start_link([{Parcel, opts}, {InstanceManager, opts}], strategy: :one_for_one, name: __MODULE__)

    Process.unlink(tree)
    :ok
  end

  @spec call(pid(), module(), atom(), list()) :: term()
  def call(app, module \\ InstanceManager, function, args), do: :peer.call(app, module, function, args, :infinity)

  @spec stop(pid()) :: :ok
  def stop(app) do
    call(app, Supervisor, :stop, [__MODULE__])
    kill(app)
  end

  @spec kill(pid()) :: :ok
  def kill(app), do: :peer.stop(app)

  @spec new() :: pid()
  defp new do
    paths = for module <- [Kernel, Logger, SpexService], do: :filename.dirname(:code.which(module))
    {:ok, app, _} = :peer.start_link(%{connection: :standard_io, args: [~c"+t", ~c"65536", ~c"-pa" | paths]})
    app
  end

  @spec with_defaults(keyword()) :: keyword()
  defp with_defaults(opts),
    do: Keyword.merge([namespace: Support.Cluster.namespace(), interval: 200, distribution_factor: 2], opts)
end
