defmodule SpexService.Manager.Registrar do
  @moduledoc false
  # Reads the cluster about once in each interval, and advances the Deployment of each specification.
  use Task, restart: :permanent
  require Logger
  alias SpexService.{Config, Error}
  alias SpexService.Manager.{Definition, Deployment, Memo, Specifications, Timeouts}
  alias SpexService.Queue.Tally
  alias SpexService.Transport.HTTP

  @source "elixir-releases"
  @hurried_ms 200

  @typep models :: %{module() => struct()}
  @typep cluster :: HTTP.result({[map()], map()}) | :left_alone
  @typep result :: {:ok, version :: String.t() | :newest} | :changed | {:error, Error.t()}

  @spec start_link(models()) :: {:ok, pid()}
  def start_link(models), do: Task.start_link(__MODULE__, :run, [models])

  @spec run(models()) :: no_return()
  def run(models) do
    Process.register(self(), __MODULE__)
    loop(models, %{})
  end

  @spec wake() :: :wake
  def wake, do: send({__MODULE__, node()}, :wake)

  @spec loop(models(), %{String.t() => Deployment.t()}) :: no_return()
  defp loop(models, deployments) do
    %{interval: interval} = config = Config.get()
    cluster = if config.apply_specifications, do: read_cluster(), else: :left_alone

    deployments =
      Map.new(Specifications.all(), fn {name, _, _} = entry ->
        {name, tend(Map.get(deployments, name, %Deployment{}), entry, models, cluster)}
      end)

    pause = if Specifications.ready() == :ok, do: interval, else: min(interval, @hurried_ms)
    rest(div(pause, 2) + :rand.uniform(pause))
    loop(models, deployments)
  end

  @spec rest(non_neg_integer()) :: :ok
  defp rest(ms) do
    receive do
      :wake -> rest(0)
    after
      ms -> :ok
    end
  end

  # The versions fit the memos only if no release has taken over between the two reads of the list.
  @spec read_cluster() :: cluster()
  defp read_cluster do
    with {:ok, before} <- list(),
         {:ok, memos} <- Memo.list(@source),
         {:ok, list} <- list() do
      if versions(before) == versions(list), do: {:ok, {list["specifications"], memos}}, else: read_cluster()
    end
  end

  @spec list() :: HTTP.result(map())
  defp list, do: HTTP.having(HTTP.get([:specifications]), "specifications")

  @spec versions(map()) :: [map()]
  defp versions(list), do: Enum.map(list["specifications"], &Map.take(&1, ["name", "version"]))

  # A module may be gone while Mix recompiles it, and crashes in a row would stop the application.
  @spec tend(Deployment.t(), {String.t(), module(), Specifications.status()}, models(), cluster()) :: Deployment.t()
  defp tend(deployment, {name, module, status}, models, cluster) do
    {result, deployment} = advance(deployment, Definition.new(module, models[module]), cluster)
    Specifications.put_status(name, react(result, module, status))
    deployment
  rescue
    error ->
      Specifications.put_status(name, react(Error.failure(:internal, Exception.message(error)), module, status))
      deployment
  end

  @spec advance(Deployment.t(), Definition.t(), cluster()) :: {result(), Deployment.t()}
  defp advance(deployment, _definition, :left_alone), do: {{:ok, :newest}, deployment}
  defp advance(deployment, _definition, {:error, _} = error), do: {error, %{deployment | silence: %{}}}

  defp advance(deployment, %{name: name} = definition, {:ok, {list, memos}}) do
    listed = Enum.find(list, &(&1["name"] == name))

    with {:ok, deployment} <- Deployment.advance(deployment, definition, Memo.find(memos, @source, name), listed),
         do: {{:ok, listed["version"]}, deployment}
  end

  @spec react(result(), module(), Specifications.status()) :: Specifications.status()
  defp react({:ok, version}, module, _status) do
    Timeouts.watch(module)
    {:ready, version}
  end

  defp react(:changed, _module, status) do
    wake()
    status
  end

  defp react({:error, error} = failure, module, status) do
    error = %{error | message: "cannot bring #{inspect(module)} to the cluster: #{error.message}"}
    if Error.retry(failure) != :soon and Tally.log?(:refusal_logged), do: Logger.error("Spex: #{error.message}")

    cond do
      match?({:ready, _}, status) -> status
      Error.retry(failure) == :never -> {:refused, error}
      true -> {:waiting, error}
    end
  end
end
