defmodule DeploymentTest do
  use ExUnit.Case, async: true
  import Support.Cluster
  alias Support.{App, Proxy}

  @packing [{:new, :pay, :paid}, {:paid, :pack, :packed}, {:packed, :ship, :sent}]
  @old_way [pay: :paid, ship: :sent]
  @new_way [pay: :paid, pack: :packed, ship: :sent]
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
    await_removal("paid", "ship")
    assert {walk(new, 3, @new_way), walk(new, 4, @old_way)} == {:ok, @forbidden}
  end

  test "a rollback brings the old specification back" do
    old = App.start()
    new = App.start(transitions: @packing)
    for id <- 1..2, do: App.call(new, :init_instance!, [Parcel, id])
    App.kill(new)
    await_removal("paid", "pack")
    assert version() == "1"
    assert {walk(old, 1, @old_way), walk(old, 2, @new_way)} == {:ok, @forbidden}
  end

  test "a lower version that the cluster has never seen undoes nothing" do
    App.start(transitions: @packing, version: "1.10.0")
    old = App.start(version: "1.9.0")
    assert version() == "1"
    assert begin(old, old, 1, @old_way) == :ok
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
    await_removal("paid", "ship")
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

  @spec version() :: String.t()
  defp version, do: hd(get("specifications")["specifications"])["version"]

  @spec await_removal(String.t(), String.t()) :: :ok
  defp await_removal(from, action) do
    eventually(fn ->
      %{"info" => info, "transitions" => transitions} = get("models/Elixir.Parcel")
      removed? = not Enum.any?(transitions, &match?(%{"from" => ^from, "action" => ^action}, &1))
      removed? and info["acknowledged_shards"] == info["shards"]
    end)
  end
end
