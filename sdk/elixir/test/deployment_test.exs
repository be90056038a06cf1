defmodule DeploymentTest do
  use ExUnit.Case, async: true
  import Support.Cluster
  alias SpexService.Manager.Document
  alias Support.{App, Proxy}

  @plain [{:new, :pay, :paid}, {:paid, :ship, :sent}]
  @packing [{:new, :pay, :paid}, {:paid, :pack, :packed}, {:packed, :ship, :sent}]
  @old_way [pay: :paid, ship: :sent]
  @new_way [pay: :paid, pack: :packed, ship: :sent]
  @hash Base.encode16(:crypto.hash(:sha256, "Elixir.Parcel"))
  @forbidden {:error, :deviation_not_equivalent}

  test "both ways pass during a deployment, and only the new way afterwards" do
    old = App.start()
    for id <- 1..4, do: App.call(old, :init_instance!, [Parcel, id])
    new = App.start(transitions: @packing)
    assert {walk(new, 1, @new_way), walk(old, 2, @old_way)} == {:ok, :ok}

    App.kill(old)
    old = App.start()
    assert version() == "2"
    assert {begin(old, new, 5, @new_way), begin(new, old, 6, @old_way)} == {:ok, :ok}
    assert deviations() == []
    assert begin(new, old, 7, ship: :sent) == @forbidden

    App.stop(old)
    await_end(@packing)
    assert {walk(new, 3, @new_way), walk(new, 4, @old_way)} == {:ok, @forbidden}
  end

  test "a rollback brings the old specification back, with its deviations" do
    old = App.start()
    assert begin(old, old, 0, pay: :paid, pack: :packed) == @forbidden
    new = App.start(transitions: @packing)
    for id <- 1..2, do: App.call(new, :init_instance!, [Parcel, id])
    App.kill(new)
    await_end(@plain)
    assert version() == "1"
    assert [%{"first_instance" => "0", "fails" => true}] = get("deviations")["list"]
    assert {walk(old, 1, @old_way), walk(old, 2, @new_way)} == {:ok, @forbidden}
  end

  test "a lower version that the cluster has never seen undoes nothing" do
    App.stop(App.start(transitions: @plain ++ [{:new, :cancel, :void}], version: "1.10.0"))
    old = App.start(version: "1.9.0", interval: 3_000)
    assert version() == "1"
    assert begin(old, old, 1, @old_way) == :ok
  end

  test "if the old release has stopped, its way is forbidden at once" do
    old = App.start()
    App.call(old, :init_instance!, [Parcel, 1])
    App.stop(old)
    new = App.start(transitions: @packing, interval: 60_000)
    assert {walk(new, 1, @old_way), begin(new, new, 2, @old_way)} == {@forbidden, @forbidden}
  end

  @renamed [{:new, :pay, :ready}, {:ready, :ship, :done}]
  for {name, both, change} <- [
        {"specification", [], [transitions: @renamed]},
        {"model", [], [model: @renamed]},
        {"specification of a learning model", [mode: :no_file], [transitions: @renamed]}
      ] do
    test "new names in the #{name} leave finished instances finished" do
      both = [transition_timeout: 3_600_000] ++ unquote(both)
      change = unquote(Macro.escape(change))
      old = App.start(both)
      assert begin(old, old, 1, @old_way) == :ok
      new = App.start(both ++ change)
      assert begin(new, old, 2, @old_way) == :ok
      for id <- 3..4, do: assert(begin(new, old, id, pay: :paid) == :ok)
      App.stop(old)
      await_end(change[:transitions] || @plain)
      assert timed?(1..3) == [false, false, true]
      assert deviations() == []
      assert walk(new, 3, ship: :done) != @forbidden
      walk(new, 4, pay: :ready)
      assert Enum.filter(deviations(), &(&1 =~ "forbidden")) == ["forbidden: paid --[pay]-> ready"]
    end
  end

  test "an instance may end where either release ends" do
    old = App.start(transition_timeout: 3_600_000)
    assert begin(old, old, 1, @old_way) == :ok
    new = App.start(transition_timeout: 3_600_000, transitions: [{:new, :pay, :paid}])
    assert {begin(new, new, 2, pay: :paid), begin(new, new, 3, [])} == {:ok, :ok}
    assert timed?(1..3) == [false, false, true]
    App.stop(old)
    await_end([{:new, :pay, :paid}])
    assert timed?(1..3) == [false, false, true]
  end

  for mode <- [:sealed, :no_file] do
    test "an old node that comes back is not accused, and erases no deviation, with the model #{mode}" do
      old = App.start(mode: unquote(mode))
      assert begin(old, old, 1, @old_way) == :ok
      App.stop(old)
      new = App.start(mode: unquote(mode), transitions: @packing)
      begin(new, new, 2, @old_way)
      old = App.start(mode: unquote(mode))
      assert begin(old, old, 3, @old_way) == :ok
      App.stop(old)
      await_end(@packing)
      assert [%{"count" => "1", "first_instance" => "2", "fails" => true}] = get("deviations")["list"]
    end
  end

  test "a node that was taken for gone adds its way again before its queued steps" do
    start_supervised!(Proxy)
    old = App.start(url: Proxy.url())
    assert begin(old, old, 1, pay: :paid) == :ok
    Proxy.down()
    App.start(transitions: @packing)
    await_end(@packing)
    Proxy.decide(&if(&1 =~ "/memos", do: {503, ""}, else: :pass))
    App.call(old, :transition_async, [1, :ship, :sent])
    reads = length(Proxy.requests("/memos"))
    eventually(fn -> length(Proxy.requests("/memos")) > reads + 1 end)
    Proxy.up()
    assert App.call(old, SpexService, :flush, []) == :ok
    assert {actions(1), deviations()} == {~w(pay ship), []}
  end

  test "a new node takes no step before the old nodes begin their instances in the wide version" do
    old = App.start(mode: :no_file, interval: 1_500)
    assert begin(old, old, 1, @old_way) == :ok
    new = App.start(mode: :no_file, interval: 1_500, transitions: @packing)
    assert begin(old, new, 2, @new_way) == :ok
    assert deviations() == []
  end

  test "a learning model takes the initial state of an older release" do
    new = App.start(mode: :no_file, version: "2.0.0", transitions: [{:draft, :open, :new} | @plain])
    assert begin(new, new, 1, [open: :new] ++ @old_way) == :ok
    old = App.start(mode: :no_file)
    assert begin(old, old, 2, @old_way) == :ok
    assert deviations() == []
    begin(old, old, 3, ship: :sent)
    assert deviations() == ["forbidden: new --[ship]-> sent"]
  end

  test "the signs of life of two releases do not compete" do
    start_supervised!(Proxy)
    App.start()
    App.start(transitions: @packing, url: Proxy.url())
    memo = get("memos?source=elixir-releases-#{@hash}")
    writes = length(Proxy.requests("/memos HTTP"))
    eventually(fn -> length(Proxy.requests("/memos HTTP")) > writes + 25 end)
    assert get("memos?source=elixir-releases-#{@hash}") == memo
  end

  test "each release begins in its own initial state" do
    old = App.start()
    new = App.start(transitions: [{:draft, :pay, :paid}, {:paid, :ship, :sent}])
    App.kill(old)
    old = App.start()
    assert {begin(old, new, 1, @old_way), begin(new, old, 2, @old_way)} == {:ok, :ok}
    assert for(id <- 1..2, do: hd(get("instances/#{id}/history")["steps"])["state"]) == ~w(new draft)
    assert begin(new, new, 3, ship: :sent) == @forbidden
    assert begin(new, new, 4, __internal__: :draft) == {:error, :deviation_still_equivalent}
  end

  test "a deployment keeps a person's acceptance" do
    old = App.start()
    assert begin(old, old, 1, ship: :sent) == @forbidden
    gift = %{from: "new", action: "ship", to: "sent"}
    post("models/Elixir.Parcel/accept", %{transitions: [gift], force: true, owner: "sales", reason: "gifts"})
    App.stop(old)
    new = App.start(transitions: @packing)
    await_end(@packing)
    assert begin(new, new, 2, ship: :sent) == :ok
  end

  test "a deployment accepts no fault that a model has learned" do
    old = App.start(mode: :no_file)
    assert {begin(old, old, 1, @old_way), begin(old, old, 2, burn: :ash)} == {:ok, :ok}
    new = App.start(transitions: @packing)
    assert {begin(new, old, 3, @old_way), begin(new, new, 4, burn: :ash)} == {:ok, @forbidden}
  end

  test "another node completes what a killed node has begun" do
    start_supervised!(Proxy)
    old = App.start()
    Proxy.decide(&if(&1 =~ "/seal", do: Process.sleep(:infinity), else: :pass))
    dying = App.launch(transitions: @packing, url: Proxy.url())
    eventually(fn -> Proxy.requests("/seal") != [] end)
    App.kill(dying)
    assert begin(old, old, 1, @old_way) == :ok

    new = App.start(transitions: @packing)
    assert {begin(old, new, 2, @new_way), begin(new, old, 3, @old_way)} == {:ok, :ok}
  end

  @spec begin(pid(), pid(), term(), keyword()) :: term()
  defp begin(beginner, app, id, way),
    do: with(:ok <- App.call(beginner, :init_instance, [Parcel, id]), do: walk(app, id, way))

  # Returns the first error.
  @spec walk(pid(), term(), keyword()) :: term()
  defp walk(app, id, way) do
    results = for {action, state} <- way, do: App.call(app, :transition, [id, action, state])
    Enum.find(results, :ok, &(&1 != :ok))
  end

  @spec timed?(Range.t()) :: [boolean()]
  defp timed?(ids), do: for(id <- ids, do: get("instances/#{id}")["instance"]["deadline"] != nil)

  @spec version() :: String.t()
  defp version, do: hd(get("specifications")["specifications"])["version"]

  # Waits until the cluster has only these transitions, and its instances have moved.
  @spec await_end([tuple()]) :: :ok
  defp await_end(transitions) do
    eventually(fn ->
      only? = get("specifications/Elixir.Parcel")["transitions"] == Enum.map(transitions, &Document.transition/1)
      only? and Base.decode64!(hd(get("memos?source=elixir-releases-#{@hash}")["memos"])["content"]) =~ "settled"
    end)
  end
end
