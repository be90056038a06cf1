defmodule Library.MixProject do
  use Mix.Project

  @spec project() :: keyword()
  def project, do: [app: :spex, version: "0.0.1"]

  @spec application() :: keyword()
  def application, do: [mod: {Spex, []}]
end
