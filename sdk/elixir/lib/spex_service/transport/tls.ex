defmodule SpexService.Transport.TLS do
  @moduledoc false
  # The options with which :ssl verifies a server. Before OTP 26, it verifies nothing by default.

  @spec options!(Path.t(), Path.t() | nil, Path.t() | nil) :: keyword()
  def options!(ca, cert, key) do
    own = if cert, do: [certfile: pem!(cert), keyfile: pem!(key || cert)], else: []
    authorities = if ca == "system", do: [cacerts: :public_key.cacerts_get()], else: [cacertfile: pem!(ca)]

    # The caller gets each alert as an error, so :ssl need not log it for every attempt.
    common = [verify: :verify_peer, customize_hostname_check: [match_fun: &__MODULE__.match/2], log_level: :error]
    common ++ authorities ++ own
  end

  @doc ":httpc passes an IP address as a name, which :ssl does not compare with the addresses of a certificate."
  @spec match(term(), term()) :: boolean() | :default
  def match({:dns_id, host}, {:iPAddress, bytes}) do
    case :inet.parse_strict_address(host) do
      {:ok, address} -> bytes_of(address) == IO.iodata_to_binary(bytes)
      {:error, _} -> false
    end
  end

  def match(wanted, presented), do: :public_key.pkix_verify_hostname_match_fun(:https).(wanted, presented)

  @spec bytes_of(:inet.ip_address()) :: binary()
  defp bytes_of({a, b, c, d}), do: <<a, b, c, d>>
  defp bytes_of(address), do: for(group <- Tuple.to_list(address), into: <<>>, do: <<group::16>>)

  @spec pem!(Path.t()) :: charlist()
  defp pem!(file) do
    if :public_key.pem_decode(File.read!(file)) == [],
      do: raise(ArgumentError, "#{file} is no PEM file: check SPEX_CA, SPEX_CERT and SPEX_KEY")

    String.to_charlist(Path.expand(file))
  end
end
