defmodule SpexService.Transport.HTTP do
  @moduledoc false
  # Requests to the cluster. Each is one attempt at one server, and a failure turns the client to the next server.
  alias SpexService.{Config, Error, JSON}
  alias SpexService.Transport.{Endpoints, Redaction}

  @profile :spex_client
  # A silent server must leave time for the others.
  @attempt_ms 4_000

  @typedoc "The segments of a path in the namespace, or a whole path. Only segments that are atoms stay unescaped."
  @type path :: [atom() | String.t()] | String.t()
  @type result(value) :: {:ok, value} | {:error, Error.t()}
  @typep decoder :: (binary() -> result(term()))

  @doc "Opens a pool of its own, so that no request takes a connection that somebody has left unverified."
  @spec start(Config.t()) :: :ok
  def start(config) do
    {:ok, _} = Application.ensure_all_started(:inets)
    {:ok, _} = Application.ensure_all_started(:ssl)
    Redaction.install()
    :inets.stop(:httpc, @profile)
    {:ok, _} = :inets.start(:httpc, profile: @profile)
    {:ok, network} = :httpc.get_options([:proxy, :https_proxy, :ipfamily])
    network = Enum.reject(network, &match?({_, {:undefined, _}}, &1))
    # With the length 0, no request waits behind another.
    pool = [max_sessions: 2 * config.distribution_factor + 8, max_keep_alive_length: 0, keep_alive_timeout: 30_000]
    :ok = :httpc.set_options(network ++ pool ++ [socket_opts: [nodelay: true]], @profile)
  end

  @spec get(path(), keyword()) :: result(map())
  def get(path, query \\ []), do: request(:get, target(path, query), [], nil, &whole/1)

  @spec get_text(path()) :: result(String.t())
  def get_text(path), do: request(:get, target(path, []), [{"accept", "text/plain"}], nil, &{:ok, &1})

  @spec post(path(), map()) :: result(map())
  def post(path, body), do: request(:post, target(path, []), [], IO.iodata_to_binary(JSON.encode(body)), &object/1)

  @spec delete(path(), keyword()) :: result(map())
  def delete(path, query), do: request(:delete, target(path, query), [], nil, &object/1)

  @doc "Reads all pages of a list."
  @spec pages(path(), keyword()) :: result([map()])
  def pages(path, query) do
    case having(get(path, query), "next_page_token") do
      {:ok, %{"next_page_token" => ""} = last} ->
        {:ok, [last]}

      {:ok, %{"next_page_token" => token} = page} ->
        with {:ok, later} <- pages(path, Keyword.put(query, :page_token, token)), do: {:ok, [page | later]}

      error ->
        error
    end
  end

  @doc "Takes a response without a field for a failure: another program has answered."
  @spec having(result(map()), String.t()) :: result(map())
  def having({:ok, response}, field) when not is_map_key(response, field) do
    %{endpoints: endpoints} = Config.get()
    Endpoints.leave(endpoints, Endpoints.turn(endpoints))
    foreign(response)
  end

  def having(result, _field), do: result

  @doc "Begins a response that comes as messages of :httpc. `turn` selects the server, apart from other requests."
  @spec stream(path(), keyword(), non_neg_integer()) :: {:ok, term()} | {:error, term()}
  def stream(path, query, turn) do
    %{endpoints: endpoints} = Config.get()

    with {:ok, headers} <- Endpoints.headers(endpoints) do
      request = prepare(Endpoints.url(endpoints, turn), target(path, query), [{"connection", "close"} | headers], nil)
      :httpc.request(:get, request, options(endpoints, :infinity), [sync: false, stream: {:self, :once}], @profile)
    end
  end

  @spec cancel(term()) :: :ok
  def cancel(stream), do: :httpc.cancel_request(stream, @profile)

  @doc "Decodes a JSON object. A proxy may have written anything."
  @spec object(binary()) :: result(map())
  def object(body) do
    %{} = object = JSON.decode(body)
    {:ok, object}
  rescue
    _ -> foreign(body)
  end

  @spec request(atom(), String.t(), [Endpoints.header()], binary() | nil, decoder()) :: result(term())
  defp request(method, target, headers, body, decode) do
    %{endpoints: endpoints} = config = Config.get()
    turn = Endpoints.turn(endpoints)
    url = Endpoints.url(endpoints, turn)

    with {:ok, own} <- Endpoints.headers(endpoints) do
      # With the time of each attempt, the cluster can correct the event times of a wrong clock.
      sent_at = {"spex-sent-at", DateTime.to_iso8601(DateTime.utc_now())}
      request = prepare(url, target, [sent_at | headers ++ own], body)
      answer = :httpc.request(method, request, options(endpoints, patience(config)), [body_format: :binary], @profile)
      result = result(answer, url, decode)
      if Error.retry(result) != :never, do: Endpoints.leave(endpoints, turn)
      result
    end
  end

  @spec patience(Config.t()) :: pos_integer()
  defp patience(%{endpoints: %{urls: [_only]}, timeout: timeout}), do: max(timeout, @attempt_ms)
  defp patience(_config), do: @attempt_ms

  @spec target(path(), keyword()) :: String.t()
  defp target(path, [_ | _] = query), do: target(path, []) <> "?" <> URI.encode_query(query)
  defp target(path, []) when is_binary(path), do: path
  defp target(path, []), do: "/v1/namespaces/" <> Enum.map_join([Config.get().namespace | path], "/", &segment/1)

  @spec segment(atom() | String.t()) :: String.t()
  defp segment(fixed) when is_atom(fixed), do: Atom.to_string(fixed)
  defp segment(text), do: URI.encode(text, &URI.char_unreserved?/1)

  @spec prepare(URI.t(), String.t(), [Endpoints.header()], binary() | nil) :: tuple()
  defp prepare(url, target, headers, body) do
    address = to_charlist("#{url}#{target}")
    headers = for {name, value} <- headers, do: {to_charlist(name), to_charlist(value)}
    if body, do: {address, headers, ~c"application/json", body}, else: {address, headers}
  end

  # A redirect would take the token elsewhere.
  @spec options(Endpoints.t(), timeout()) :: keyword()
  defp options(endpoints, timeout),
    do: [timeout: timeout, connect_timeout: @attempt_ms, autoredirect: endpoints.token == nil, ssl: endpoints.tls]

  @spec result(term(), URI.t(), decoder()) :: result(term())
  defp result({:error, reason}, url, _),
    do: Error.failure(:unavailable, "no answer from #{url}: #{inspect(Redaction.redact(reason))}")

  defp result({:ok, {{_, 200, _}, _, body}}, _, decode), do: decode.(body)

  defp result({:ok, {{_, status, _}, _, body}}, url, _) do
    case object(body) do
      {:ok, %{"details" => [%{"reason" => "REASON_" <> reason} | _], "message" => message}} ->
        # The cluster has some forty reasons.
        Error.failure(String.to_atom(String.downcase(reason)), message)

      _ ->
        Error.failure(:unavailable, "status #{status} from #{url}: #{excerpt(body)}")
    end
  end

  # A part must not pass for the whole. Another server may have the whole.
  @spec whole(binary()) :: result(map())
  defp whole(body) do
    with {:ok, %{"failures" => [%{"shard" => shard, "error" => error} | _]}} <- object(body),
         do: Error.failure(:unavailable, "shard #{shard}: #{error["message"]}")
  end

  @spec foreign(term()) :: {:error, Error.t()}
  defp foreign(body),
    do: Error.failure(:unavailable, "the response is not from Spex, so check the URL: #{excerpt(body)}")

  @spec excerpt(term()) :: String.t()
  defp excerpt(body), do: inspect(body, printable_limit: 200, limit: 20)
end
