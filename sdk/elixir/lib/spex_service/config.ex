defmodule SpexService.Config do
  @moduledoc """
  The options of `SpexService` and `SpexService.InstanceManager`.

  An option comes from the argument of `start_link/1`, else from `config :spex_client`, else from its variable.

  | option | variable | meaning |
  |---|---|---|
  | `:url` | `SPEX_URL` | the servers, separated by commas; by default `http://127.0.0.1:7380` |
  | `:namespace` | `SPEX_NAMESPACE` | by default `default` |
  | `:token` | `SPEX_TOKEN_FILE`, `SPEX_TOKEN` | the file is read for each request |
  | `:ca`, `:cert`, `:key` | `SPEX_CA`, `SPEX_CERT`, `SPEX_KEY` | PEM files; by default the system's authorities |
  | `:disabled` | `SPEX_DISABLED` | steps return `:ok` without being reported, and reads fail |
  | `:distribution_factor` | | how many requests are under way at a time; by default 64 |
  | `:max_bytes` | | how much JSON may wait in the queue; by default 32 MiB |
  | `:timeout` | | for how many milliseconds a synchronous call is repeated; by default 10,000 |
  | `:identifiers` | | `:distinct` or `:text`; see `SpexService.Identifier` |

  Beyond loopback, a token needs `https` or `SPEX_TOKEN_PLAIN=1`. `OTEL_SERVICE_NAME` and `OTEL_RESOURCE_ATTRIBUTES`
  say who takes the steps.

  The manager also has the library's `:impl_models_dir`, `:check_transition_timeouts_on_start?` and `:test_mode?`, and:

  | option | meaning |
  |---|---|
  | `:apply_specifications` | `false` leaves specifications and models to you |
  | `:interval` | the milliseconds between a node's signs of life, the same on all nodes; by default 3,000 |
  """
  alias SpexService.Transport.Endpoints

  defstruct endpoints: nil,
            manager?: false,
            namespace: "default",
            disabled: false,
            distribution_factor: 64,
            max_bytes: 32 * 1024 * 1024,
            timeout: 10_000,
            identifiers: :text,
            apply_specifications: true,
            interval: 3_000,
            impl_models_dir: "./spex_impl_models",
            check_transition_timeouts_on_start?: true,
            test_mode?: false

  @type t :: %__MODULE__{}

  @of_library [:impl_models_dir, :check_transition_timeouts_on_start?, :test_mode?]

  @doc false
  @spec new!(keyword(), :service | :manager) :: t()
  def new!(given, kind) do
    opts = Keyword.merge(Application.get_all_env(:spex_client), given)
    opts = Enum.reject(opts, fn {_, value} -> value == nil end)
    config = struct(__MODULE__, defaults(kind) ++ opts)
    check!(config)
    %{config | endpoints: Endpoints.new!(opts), namespace: namespace(config)}
  end

  @doc false
  @spec put(t()) :: :ok
  def put(config), do: :persistent_term.put(__MODULE__, config)

  @doc false
  @spec get() :: t()
  def get, do: :persistent_term.get(__MODULE__, %__MODULE__{})

  @spec defaults(:service | :manager) :: keyword()
  defp defaults(:manager) do
    of_library = Keyword.take(Application.get_all_env(:spex), @of_library)
    [manager?: true, identifiers: :distinct] ++ of_library ++ variables()
  end

  defp defaults(:service), do: variables()

  @spec variables() :: keyword()
  defp variables do
    disabled = String.downcase(System.get_env("SPEX_DISABLED", "")) in ["1", "true"]
    [namespace: Endpoints.variable("SPEX_NAMESPACE") || "default", disabled: disabled]
  end

  # In the library's test mode, each run begins without instances, and all models learn.
  @spec namespace(t()) :: String.t()
  defp namespace(%{manager?: true, test_mode?: true} = config),
    do: "#{config.namespace}-test-#{Endpoints.random_name()}"

  defp namespace(config), do: config.namespace

  @spec check!(t()) :: nil
  defp check!(config) do
    for {key, value} <- Map.take(config, [:distribution_factor, :max_bytes, :timeout, :interval]) do
      unless is_integer(value) and value > 0,
        do: raise(ArgumentError, "#{inspect(key)} is #{inspect(value)}: give a whole number from 1 on")
    end

    unless config.identifiers in [:distinct, :text],
      do: raise(ArgumentError, ":identifiers is #{inspect(config.identifiers)}: give :distinct or :text")
  end
end
