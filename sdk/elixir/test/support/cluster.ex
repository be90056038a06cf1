defmodule Support.Cluster do
  @moduledoc "Looks at the cluster in SPEX_URL without the client. Each test has a namespace of its own."
  alias SpexService.JSON

  @spec namespace() :: String.t()
  def namespace do
    unless Process.get(:namespace), do: Process.put(:namespace, Base.encode16(:crypto.strong_rand_bytes(8)))
    Process.get(:namespace)
  end

  @spec get(String.t()) :: map()
  def get(path), do: request(:get, {url(path), []})

  @spec delete(String.t()) :: map()
  def delete(path), do: request(:delete, {url(path), []})

  @spec post(String.t(), map()) :: map()
  def post(path, body),
    do: request(:post, {url(path), [], ~c"application/json", IO.iodata_to_binary(JSON.encode(body))})

  @doc "The actions of an instance after its beginning."
  @spec actions(term()) :: [String.t()]
  def actions(id), do: for(step <- tl(get("instances/#{id}/history")["steps"]), do: step["action"])

  @spec deviations() :: [String.t()]
  def deviations,
    do: for(deviation <- get("deviations")["list"], do: "#{deviation["conformance"]}: #{deviation["title"]}")

  @doc "Waits until a function is true. The test's timeout ends a wait in vain."
  @spec eventually(function()) :: :ok
  def eventually(true?) do
    if true?.() do
      :ok
    else
      Process.sleep(20)
      eventually(true?)
    end
  end

  @spec url(String.t()) :: String.t()
  defp url(path), do: "#{System.fetch_env!("SPEX_URL")}/v1/namespaces/#{namespace()}/#{path}"

  @spec request(atom(), tuple()) :: map()
  defp request(method, request) do
    {:ok, {{_, 200, _}, _, body}} = :httpc.request(method, request, [ssl: []], body_format: :binary)
    JSON.decode(body)
  end
end
