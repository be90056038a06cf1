defmodule Shop do
  @moduledoc "The programs that the test runs in a release."
  alias SpexService.InstanceManager, as: Manager

  @doc "Takes steps until a file exists, and writes beside it how many each till has. Odd tills are asynchronous."
  @spec trade(Path.t()) :: :ok
  def trade(stop_file) do
    start(timeout: 60_000)
    for id <- 1..6, do: Manager.init_instance!(Till, id)
    tills = for id <- 1..6, do: Task.async(fn -> {id, serve(id, stop_file, 1)} end)
    steps = Map.new(Task.await_many(tills, 180_000))
    :ok = SpexService.flush()
    File.write!(stop_file <> ".json", SpexService.JSON.encode(steps))
  end

  @doc "Prints why a read fails."
  @spec fail() :: :ok
  def fail do
    start(timeout: 1, apply_specifications: false)
    {:error, error} = Manager.get_instance(1)
    IO.puts("#{error.reason}: #{error.message}")
  end

  @spec start(keyword()) :: {:ok, [atom()]}
  defp start(opts) do
    Application.put_all_env(spex_client: opts)
    {:ok, _} = Application.ensure_all_started(:shop)
  end

  @spec serve(integer(), Path.t(), integer()) :: integer()
  defp serve(id, stop_file, steps) do
    report = if rem(id, 2) == 1, do: &Manager.transition_async/3, else: &Manager.transition!/3
    report.(id, :open, :wide)
    report.(id, :close, :shut)
    Process.sleep(20)
    if File.exists?(stop_file), do: steps + 2, else: serve(id, stop_file, steps + 2)
  end
end
