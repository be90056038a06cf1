# The library asks for its manager while it compiles, and Mix then hides all packages that the library does not depend
# on. A module that is already loaded stays visible, in whatever order Mix compiles.
unless Code.ensure_loaded?(SpexService.InstanceManager),
  do: Code.require_file("lib/spex_service/instance_manager.ex", __DIR__)

defmodule SpexService.MixProject do
  use Mix.Project

  @spec project() :: keyword()
  def project do
    [
      app: :spex_client,
      version: "0.9.0",
      elixir: "~> 1.14",
      description: "Reports the steps of an application to a Spex cluster",
      elixirc_options: [ignore_module_conflict: true],
      elixirc_paths: if(Mix.env() == :test, do: ["lib", "test/support"], else: ["lib"])
    ]
  end

  @spec application() :: keyword()
  def application, do: [extra_applications: [:crypto, :inets, :logger, :public_key, :ssl]]
end
