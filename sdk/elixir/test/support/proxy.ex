defmodule Support.Proxy do
  @moduledoc "Stands before the cluster, keeps the text of each request, and lets a test decide its fate."
  use Agent

  @type fate :: :pass | :lose_response | {status :: integer(), body :: String.t()}

  @spec start_link(term()) :: Agent.on_start()
  def start_link(_), do: Agent.start_link(&listen/0, name: __MODULE__)

  @spec url() :: String.t()
  def url, do: "http://127.0.0.1:#{Agent.get(__MODULE__, & &1.port)}"

  @spec decide((String.t() -> fate())) :: :ok
  def decide(fate), do: Agent.update(__MODULE__, &%{&1 | fate: fate})

  @spec down() :: :ok
  def down, do: decide(fn _ -> {502, "<h1>Bad Gateway</h1>"} end)

  @spec up() :: :ok
  def up, do: decide(fn _ -> :pass end)

  @doc "The requests that have a text."
  @spec requests(String.t()) :: [String.t()]
  def requests(text), do: Enum.filter(Agent.get(__MODULE__, & &1.requests), &(&1 =~ text))

  @spec listen() :: map()
  defp listen do
    {:ok, listener} = :gen_tcp.listen(0, [:binary, ip: :loopback, active: false, backlog: 256])
    {:ok, port} = :inet.port(listener)
    proxy = self()
    spawn(fn -> accept(proxy, listener) end)
    %{port: port, requests: [], fate: fn _ -> :pass end}
  end

  @spec accept(pid(), :gen_tcp.socket()) :: term()
  defp accept(proxy, listener) do
    with {:ok, client} <- :gen_tcp.accept(listener),
         spawn(fn -> accept(proxy, listener) end),
         {:ok, request} <- read(client, "") do
      fate = Agent.get_and_update(proxy, &{&1.fate, %{&1 | requests: [request | &1.requests]}})
      answer(fate.(request), request, client)
    end
  end

  @spec read(:gen_tcp.socket(), binary()) :: {:ok, binary()} | {:error, term()}
  defp read(client, text) do
    with [head, body] <- String.split(text, "\r\n\r\n", parts: 2),
         [_, length] = Regex.run(~r/content-length: (\d+)/, head) || ["", "0"],
         true <- byte_size(body) == String.to_integer(length) do
      {:ok, text}
    else
      _ -> with {:ok, more} <- :gen_tcp.recv(client, 0), do: read(client, text <> more)
    end
  end

  @spec answer(fate(), binary(), :gen_tcp.socket()) :: term()
  defp answer({status, body}, _request, client),
    do:
      :gen_tcp.send(
        client,
        "HTTP/1.1 #{status} X\r\nconnection: close\r\ncontent-length: #{byte_size(body)}\r\n\r\n#{body}"
      )

  defp answer(fate, request, client) do
    url = URI.parse(System.fetch_env!("SPEX_URL"))
    {:ok, server} = :gen_tcp.connect(to_charlist(url.host), url.port, [:binary, active: false])
    :ok = :gen_tcp.send(server, String.replace(request, "keep-alive", "close"))
    if fate == :pass, do: copy(server, client), else: :gen_tcp.recv(server, 0)
  end

  @spec copy(:gen_tcp.socket(), :gen_tcp.socket()) :: term()
  defp copy(from, to) do
    with {:ok, bytes} <- :gen_tcp.recv(from, 0), :ok <- :gen_tcp.send(to, bytes), do: copy(from, to)
  end
end
