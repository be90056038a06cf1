defmodule ConfigTest do
  use ExUnit.Case
  alias SpexService.Config
  alias SpexService.Transport.TLS

  test "a wrong option says what is wrong" do
    for {opts, message} <- [
          {[url: "127.0.0.1:1"], ~r/must begin with http/},
          {[max_bytes: 0], ~r/:max_bytes is 0/},
          {[identifiers: :exact], ~r/:distinct or :text/},
          {[url: "https://127.0.0.1:1", ca: __ENV__.file], ~r/no PEM file/}
        ] do
      assert_raise ArgumentError, message, fn -> Config.new!(opts, :service) end
    end
  end

  test "a token leaves the machine only encrypted, and is never printed" do
    assert Config.new!([url: "http://spex.example", token: "secret"], :service).endpoints.token == nil
    config = Config.new!([url: "http://localhost:1", token: "secret"], :service)
    assert config.endpoints.token.() == {:ok, "secret"}
    refute inspect(config) =~ "secret"
  end

  test "the namespace comes from its variable, also beside a :url" do
    System.put_env("SPEX_NAMESPACE", "shop")
    on_exit(fn -> System.delete_env("SPEX_NAMESPACE") end)
    assert Config.new!([url: "http://localhost:1"], :service).namespace == "shop"
    assert Config.new!([], :service).namespace == "shop"
    assert Config.new!([url: "http://localhost:1"], :manager).namespace == "shop"
  end

  test "servers are always verified" do
    verify = fn opts, kind -> Config.new!([url: "https://localhost:1"] ++ opts, kind).endpoints.tls[:verify] end
    assert verify.([], :service) == :verify_peer
    assert verify.([token: "secret"], :service) == :verify_peer
    assert verify.([ca: "system"], :service) == :verify_peer
    assert verify.([], :manager) == :verify_peer
  end

  test "an address matches only itself in a certificate" do
    assert TLS.match({:dns_id, ~c"127.0.0.2"}, {:iPAddress, [127, 0, 0, 2]})
    assert TLS.match({:dns_id, ~c"::1"}, {:iPAddress, <<1::128>>})
    refute TLS.match({:dns_id, ~c"127.0.0.3"}, {:iPAddress, [127, 0, 0, 2]})
    refute TLS.match({:dns_id, ~c"localhost"}, {:iPAddress, [127, 0, 0, 1]})
  end

  test "a disabled client sends nothing, and reads nothing" do
    start_supervised!(Support.Proxy)
    start_supervised!({SpexService, url: Support.Proxy.url(), disabled: true})
    assert SpexService.init_instance(:lamp, 1) == :ok
    assert SpexService.transition_async(1, :on, :lit) == :ok
    assert {:error, %{reason: :disabled}} = SpexService.all_instances()
    assert Support.Proxy.requests("") == []
  end
end
