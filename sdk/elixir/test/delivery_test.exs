defmodule DeliveryTest do
  use ExUnit.Case
  import Support.Cluster
  import SpexService, only: [init_instance: 2, transition: 3, transition_async: 3, flush: 0, stats: 0]
  alias Support.Proxy

  setup context do
    transitions = [~w(off on lit), ~w(lit off off), ~w(lit dim lit)]
    post("specifications", %{name: "lamp", model: "specification", transitions: transitions})
    start_supervised!(Proxy)
    opts = [url: Proxy.url(), namespace: namespace(), distribution_factor: 1] ++ Map.get(context, :opts, [])
    start_supervised!({SpexService, opts})
    :ok = init_instance(:lamp, 1)
    %{started_with: opts}
  end

  test "a step is one request, also a forbidden one" do
    assert transition(1, :on, :lit) == :ok
    assert {:error, %{context: %{instance: %{transitions: [_, _, _]}}}} = transition(1, :on, :lit)
    assert length(Proxy.requests("")) == 3
  end

  test "a new node reads an instance once, to tell 1 from \"1\"", %{started_with: opts} do
    stop_supervised!(SpexService)
    start_supervised!({SpexService, opts})
    assert transition(1, :on, :lit) == :ok
    assert transition(1, :dim, :lit) == :ok
    assert [_] = Proxy.requests("GET")
    assert {:error, %{reason: :instance_identifier_not_found}} = transition("1", :off, :off)
  end

  test "a step names the process that has taken it, and not the one that sends it" do
    transition_async(1, :on, :lit)
    Task.await(Task.async(fn -> transition(1, :dim, :lit) end))
    transition(1, :off, :off)
    assert [own, other, own] = Enum.map(Proxy.requests("transitions"), &Regex.run(~r/"process":"\w+#[^"]+"/, &1))
    assert own != other and own != nil
  end

  test "a step whose responses are lost counts once" do
    Proxy.decide(fn _ -> if length(Proxy.requests("transitions")) < 3, do: :lose_response, else: :pass end)
    assert transition(1, :on, :lit) == :ok
    assert length(Proxy.requests("transitions")) == 3
    assert actions(1) == ["on"]
  end

  @tag opts: [timeout: 1]
  test "only Spex can say that a step is fine" do
    for {body, id} <- Enum.with_index(["{}", "[]", "<html>", "", ~s({"rejected")], 2) do
      Proxy.decide(fn _ -> {200, body} end)
      assert {:error, %{reason: :unavailable}} = init_instance(:lamp, id)
    end

    Proxy.up()
  end

  test "queued steps outlast an outage and a shutdown, in order" do
    Proxy.down()
    for _ <- 1..20, {action, state} <- [on: :lit, dim: :lit, off: :off], do: transition_async(1, action, state)
    eventually(fn -> length(Proxy.requests("transitions")) > 1 end)
    assert stats() == %{waiting: 60, dropped: 0}
    Proxy.up()
    stop_supervised!(SpexService)
    assert actions(1) == Enum.take(Stream.cycle(~w(on dim off)), 60)
  end

  for module <- [SpexService, SpexService.InstanceManager], ending <- ["", "Process.unlink(pid)"] do
    test "a script with #{inspect(module)} sends its queue before it ends #{ending}" do
      script = """
      {:ok, parcel} = Parcel.start_link([])
      Process.unlink(parcel)
      {:ok, pid} = #{inspect(unquote(module))}.start_link(namespace: "#{namespace()}")
      for _ <- 1..50, do: SpexService.transition_async(1, :dim, :lit)
      #{unquote(ending)}
      """

      :ok = transition(1, :on, :lit)
      assert System.cmd("elixir", ["-pa", Mix.Project.compile_path(), "-e", script], stderr_to_stdout: true) == {"", 0}
      assert length(actions(1)) == 51
    end
  end

  test "an instance that must wait holds back no other" do
    Proxy.decide(&if(&1 =~ "instances/1/", do: {503, ""}, else: :pass))
    transition_async(1, :on, :lit)
    assert init_instance(:lamp, 2) == :ok
    assert actions(1) == []
    Proxy.up()
    assert flush() == :ok
    assert actions(1) == ["on"]
  end

  @tag opts: [max_bytes: 200]
  test "a step beyond the bound is counted, and excuses only what it could" do
    Proxy.down()
    transition_async(1, :on, :lit)
    transition_async(1, :off, :off)
    assert stats().dropped == 1
    Proxy.up()
    assert transition(1, :on, :lit) == :ok
    assert deviations() == []
    assert %{"count" => "1"} = Enum.find(get("deviations")["blind_spots"], &(&1["kind"] == "dropped"))
    assert {:error, %{reason: :deviation_not_equivalent}} = transition(1, :smash, :lit)
  end

  @tag opts: [max_bytes: 1]
  test "the notices of dropped steps are bounded too" do
    Proxy.down()
    for _ <- 1..10_100, do: transition_async(1, :on, :lit)
    assert stats() == %{waiting: 0, dropped: 10_100}
    assert SpexService.Queue.Tally.get(:notices) == 10_000
    Process.exit(elem(hd(PartitionSupervisor.which_children(SpexService)), 1), :kill)
  end

  for {fate, missing?} <- [{{503, ""}, true}, {:lose_response, false}] do
    @tag opts: [timeout: 1]
    test "a caller gives up after #{inspect(fate)}" do
      Proxy.decide(&if(&1 =~ "1/transitions", do: unquote(fate), else: :pass))
      assert {:error, %SpexService.Error{reason: :unavailable}} = transition(1, :on, :lit)
      Proxy.up()
      assert transition(1, :off, :off) == :ok
      assert get("instances/1")["instance"]["lacks_step"] == unquote(missing?)
    end
  end

  test "a connection that crashes logs no token", %{started_with: opts} do
    stop_supervised!(SpexService)
    start_supervised!({SpexService, [token: "secret"] ++ opts})
    Proxy.decide(fn _ -> Process.sleep(:infinity) end)
    transition_async(1, :on, :lit)
    eventually(fn -> Proxy.requests("secret") != [] end)
    Proxy.up()
    connections = for {_, pid, _, _} <- Supervisor.which_children(:httpc_handler_sup), do: pid
    # A connection of an earlier test may end by itself.
    crash = fn pid -> SpexService.Results.guarded(fn -> GenServer.stop(pid, :broken) end) end
    log = ExUnit.CaptureLog.capture_log(fn -> Enum.each(connections, crash) end)
    assert log =~ "(token)"
    refute log =~ "secret"
  end

  @tag :tmp_dir
  test "queued steps wait for a new token, and callers do not", %{started_with: opts, tmp_dir: dir} do
    file = Path.join(dir, "token")
    File.write!(file, "expired\n")
    stop_supervised!(SpexService)
    System.put_env("SPEX_TOKEN_FILE", file)
    start_supervised!({SpexService, opts})
    System.delete_env("SPEX_TOKEN_FILE")
    refusal = {401, ~s({"message": "expired", "details": [{"reason": "REASON_UNAUTHENTICATED"}]})}
    Proxy.decide(&if(&1 =~ "Bearer fresh\r\n", do: :pass, else: refusal))

    transition_async(1, :on, :lit)
    assert {:error, %{reason: :unauthenticated}} = SpexService.get_instance(1)
    File.write!(file, "fresh\n")
    eventually(fn -> actions(1) == ["on"] end)
  end
end
