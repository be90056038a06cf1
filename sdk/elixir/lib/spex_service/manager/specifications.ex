defmodule SpexService.Manager.Specifications do
  @moduledoc false
  # The application's specifications, and whether their Registrars have brought them to the cluster. Steps wait until
  # then: by the specification of another release, they could deviate.
  #
  # A row is {name, module, {version, until}, error}. New instances get the version, whose model is complete. It is
  # confirmed until a time of the monotonic clock, since the other nodes may take a paused node for gone.
  alias SpexService.{Config, Error, Terms}
  alias SpexService.Manager.{Definition, Registrar}
  alias SpexService.Transport.HTTP

  # In intervals, and less than the silence that ends a release.
  @confirmation_lasts 15
  @start_polls 3_000
  @poll_ms 20

  @spec create_table() :: atom()
  def create_table, do: :ets.new(__MODULE__, [:named_table, :public, :ordered_set, read_concurrency: true])

  @doc "Holds the start of the application back until steps need not wait, unless the cluster fails."
  @spec start([module()]) :: :ignore
  def start(modules) do
    Enum.each(modules, &register/1)
    await(@start_polls)
  end

  @doc "Without a version, instances get the newest."
  @spec confirm(module(), String.t() | nil) :: true
  def confirm(module, version),
    do: :ets.insert(__MODULE__, row(module, version, now() + @confirmation_lasts * Config.get().interval))

  @spec fail(module(), Error.t()) :: boolean()
  def fail(module, error), do: :ets.update_element(__MODULE__, to_string(module), {4, error})

  @spec module(String.t()) :: module() | nil
  def module(name), do: with({_, module, _, _} <- lookup(name), do: module)

  @doc "Whether a specification of the namespace belongs to the application. Without the manager, all do."
  @spec own?(String.t()) :: boolean()
  def own?(name), do: not Config.get().manager? or module(name) != nil or Definition.specification?(Terms.atom(name))

  @doc "A step does not name its specification, so it waits for all that the cluster has not refused for good."
  @spec ready() :: :ok | {:error, Error.t()}
  def ready do
    unconfirmed = [{{:_, :_, {:_, :"$1"}, :"$2"}, [{:"=<", :"$1", now()}], [{{:error, :"$2"}}]}]
    failures = if Config.get().manager?, do: :ets.select(__MODULE__, unconfirmed), else: []
    Enum.find(failures, :ok, &(Error.retry(&1) != :never))
  end

  @doc "Makes one attempt at a request that begins an instance."
  @spec post(SpexService.spec(), HTTP.path(), map()) :: HTTP.result(map())
  def post(spec, path, body) do
    if Config.get().manager?, do: register(spec)
    now = now()

    case lookup(body.spec) do
      {_, _, {_, until}, error} when until <= now -> {:error, error}
      {_, module, {version, _}, _} when version != nil -> post_in_version(module, version, path, body)
      _ -> HTTP.post(path, body)
    end
  end

  # The Registrar brings a deleted specification back.
  @spec post_in_version(module(), String.t(), HTTP.path(), map()) :: HTTP.result(map())
  defp post_in_version(module, version, path, body) do
    with {:error, %{reason: :specification_not_found}} <- HTTP.post(path, Map.put(body, :spec_version, version)),
         do: {:error, under_way(module)}
  end

  @spec await(non_neg_integer()) :: :ignore
  defp await(polls) do
    if polls > 0 and match?({:error, %{reason: :specification_not_installed}}, ready()) do
      Process.sleep(@poll_ms)
      await(polls - 1)
    else
      :ignore
    end
  end

  @spec lookup(String.t()) :: tuple() | nil
  defp lookup(name), do: if(Config.get().manager?, do: List.first(:ets.lookup(__MODULE__, name)))

  @spec register(SpexService.spec()) :: term()
  defp register(spec) do
    new? = lookup(Terms.text(spec)) == nil and Definition.specification?(spec)
    if new? and :ets.insert_new(__MODULE__, row(spec, nil, now() - 1)), do: Registrar.start(spec)
  end

  @spec row(module(), String.t() | nil, integer()) :: tuple()
  defp row(module, version, until), do: {to_string(module), module, {version, until}, under_way(module)}

  @spec under_way(module()) :: Error.t()
  defp under_way(module),
    do: %Error{reason: :specification_not_installed, message: "#{inspect(module)} has not reached the cluster yet"}

  @spec now() :: integer()
  defp now, do: System.monotonic_time(:millisecond)
end
