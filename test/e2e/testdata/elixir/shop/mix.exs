defmodule Shop.MixProject do
  use Mix.Project

  @spec project() :: keyword()
  def project do
    library = {:spex, git: "file://" <> Path.expand("../library")}
    package = {:spex_client, git: "file://" <> Path.expand("../clone"), sparse: "sdk/elixir"}
    [app: :shop, version: "1.0.0", deps: [library, package], releases: [shop: [include_erts: false]]]
  end
end
