defmodule SpexService.Manager.Specifications do
  @moduledoc false
  # The application's specifications, and whether the Registrar has brought them to the cluster. Steps wait until then:
  # by an older specification, the steps of new code would deviate.
  alias SpexService.{Config, Error, Terms}
  alias SpexService.Manager.{Definition, Registrar}
  alias SpexService.Transport.HTTP

  @typedoc "New instances get the version of `:ready`, whose model is complete. Steps do not wait for `:refused`."
  @type status :: {:waiting, Error.t()} | {:ready, version :: String.t() | :newest} | {:refused, Error.t()}

  @spec create_table([module()]) :: :ok
  def create_table(modules) do
    :ets.new(__MODULE__, [:named_table, :public, :ordered_set, read_concurrency: true])
    Enum.each(modules, &register/1)
  end

  @spec all() :: [{String.t(), module(), status()}]
  def all, do: :ets.tab2list(__MODULE__)

  @spec put_status(String.t(), status()) :: boolean()
  def put_status(name, status), do: :ets.update_element(__MODULE__, name, {3, status})

  @spec module(String.t()) :: module() | nil
  def module(name), do: with({module, _} <- lookup(name), do: module)

  @doc "Whether a specification of the namespace belongs to the application. Without the manager, all do."
  @spec own?(String.t()) :: boolean()
  def own?(name), do: not Config.get().manager? or module(name) != nil or Definition.specification?(Terms.atom(name))

  @doc "Fails while a specification waits. A step does not name its specification, so it waits for all."
  @spec ready() :: :ok | {:error, Error.t()}
  def ready do
    case Config.get().manager? && :ets.match(__MODULE__, {:_, :_, {:waiting, :"$1"}}) do
      [[error] | _] -> {:error, error}
      _ -> :ok
    end
  end

  @doc "Makes one attempt at a request that begins an instance."
  @spec post(SpexService.spec(), HTTP.path(), map()) :: HTTP.result(map())
  def post(spec, path, body) do
    if Config.get().manager?, do: register(spec)

    case lookup(body.spec) do
      nil -> HTTP.post(path, body)
      {_, {:ready, :newest}} -> HTTP.post(path, body)
      {module, {:ready, version}} -> post_in_version(module, version, path, body)
      {_, {_waiting_or_refused, error}} -> {:error, error}
    end
  end

  @spec post_in_version(module(), String.t(), HTTP.path(), map()) :: HTTP.result(map())
  defp post_in_version(module, version, path, body) do
    with {:error, %{reason: :specification_not_found}} <- HTTP.post(path, Map.put(body, :spec_version, version)),
         do: await(module)
  end

  @spec lookup(String.t()) :: {module(), status()} | nil
  defp lookup(name) do
    case Config.get().manager? && :ets.lookup(__MODULE__, name) do
      [{_, module, status}] -> {module, status}
      _ -> nil
    end
  end

  @spec register(SpexService.spec()) :: term()
  defp register(spec) do
    if not :ets.member(__MODULE__, Terms.text(spec)) and Definition.specification?(spec), do: await(spec)
  end

  @spec await(module()) :: {:error, Error.t()}
  defp await(module) do
    error = %Error{reason: :unavailable, message: "#{inspect(module)} has not reached the cluster yet"}
    :ets.insert(__MODULE__, {to_string(module), module, {:waiting, error}})
    Registrar.wake()
    {:error, error}
  end
end
