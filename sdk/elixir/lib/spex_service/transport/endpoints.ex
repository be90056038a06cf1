defmodule SpexService.Transport.Endpoints do
  @moduledoc false
  # The addresses of the servers, and how the client makes itself known to them.
  require Logger
  alias SpexService.Error
  alias SpexService.Transport.TLS

  defstruct [:urls, :turns, :token, :tls, :process, :sender]

  @type t :: %__MODULE__{}
  @type header :: {String.t(), String.t()}
  @typep token :: nil | function()

  @spec new!(keyword()) :: t()
  def new!(opts) do
    text = opts[:url] || variable("SPEX_URL") || "http://127.0.0.1:7380"
    urls = for url <- String.split(text, ","), do: url!(url)

    %__MODULE__{
      urls: Enum.shuffle(urls),
      turns: :atomics.new(1, []),
      token: unless_exposed(token(opts), urls),
      tls: if(Enum.any?(urls, &(&1.scheme == "https")), do: tls!(opts), else: []),
      process: random_name(),
      sender: sender()
    }
  end

  @doc "How often the client has left a server."
  @spec turn(t()) :: integer()
  def turn(endpoints), do: :atomics.get(endpoints.turns, 1)

  @spec url(t(), integer()) :: URI.t()
  def url(%{urls: urls}, turn), do: Enum.at(urls, rem(turn, length(urls)))

  @doc "Of the requests that fail at the same server, only the first moves on."
  @spec leave(t(), integer()) :: :ok | integer()
  def leave(endpoints, turn), do: :atomics.compare_exchange(endpoints.turns, 1, turn, turn + 1)

  @spec headers(t()) :: {:ok, [header()]} | {:error, Error.t()}
  def headers(%{token: nil} = endpoints), do: {:ok, [{"spex-process", endpoints.process} | endpoints.sender]}

  def headers(endpoints) do
    with {:ok, token} <- endpoints.token.(),
         {:ok, others} <- headers(%{endpoints | token: nil}) do
      {:ok, [{"authorization", "Bearer " <> one_line(token)} | others]}
    end
  end

  @doc "An empty variable counts as absent."
  @spec variable(String.t()) :: String.t() | nil
  def variable(name), do: with("" <- System.get_env(name), do: nil)

  @spec random_name() :: String.t()
  def random_name, do: Base.encode16(:crypto.strong_rand_bytes(6), case: :lower)

  @spec url!(String.t()) :: URI.t()
  defp url!(text) do
    url = text |> String.trim() |> String.trim_trailing("/") |> URI.parse()

    if url.scheme not in ["http", "https"] or url.host in [nil, ""],
      do: raise(ArgumentError, "the Spex URL #{inspect(text)} must begin with http:// or https://")

    url
  end

  @spec tls!(keyword()) :: keyword()
  defp tls!(opts) do
    ca = opts[:ca] || variable("SPEX_CA")
    cert = opts[:cert] || variable("SPEX_CERT")
    TLS.options!(ca || "system", cert, opts[:key] || variable("SPEX_KEY"))
  end

  # A function keeps the token out of crash reports.
  @spec token(keyword()) :: token()
  defp token(opts) do
    file = variable("SPEX_TOKEN_FILE")
    text = opts[:token] || variable("SPEX_TOKEN")

    cond do
      file && !opts[:token] -> token_in(Path.expand(file))
      text -> fn -> {:ok, text} end
      true -> nil
    end
  end

  @spec token_in(Path.t()) :: token()
  defp token_in(file) do
    fn ->
      with {:error, reason} <- File.read(file),
           do: Error.failure(:unauthenticated, "SPEX_TOKEN_FILE: #{file}: #{:file.format_error(reason)}")
    end
  end

  @spec unless_exposed(token(), [URI.t()]) :: token()
  defp unless_exposed(nil, _urls), do: nil

  defp unless_exposed(token, urls) do
    exposed = Enum.find(urls, &(&1.scheme == "http" and not (&1.host =~ ~r/^(localhost|127\.[\d.]+|::1)$/)))

    if exposed && variable("SPEX_TOKEN_PLAIN") != "1" do
      Logger.error("Spex: sending no token, since #{exposed} is not encrypted: use https, or set SPEX_TOKEN_PLAIN=1")
      nil
    else
      token
    end
  end

  @spec sender() :: [header()]
  defp sender do
    attributes =
      for pair <- String.split(System.get_env("OTEL_RESOURCE_ATTRIBUTES", ""), ","),
          [name, value] <- [String.split(pair, "=", parts: 2)],
          into: %{},
          do: {String.trim(name), URI.decode(value)}

    labels = [
      {"spex-service", variable("OTEL_SERVICE_NAME") || attributes["service.name"]},
      {"spex-release", attributes["service.version"]},
      {"spex-replica", Enum.find_value(~w(service.instance.id k8s.pod.name host.name), &attributes[&1])}
    ]

    for {name, value} <- labels, value, do: {name, one_line(value)}
  end

  @spec one_line(String.t()) :: String.t()
  defp one_line(text), do: for(<<byte <- String.trim(text)>>, byte in ?\s..?~, into: "", do: <<byte>>)
end
