defmodule ManagerTest do
  use ExUnit.Case
  import Support.Cluster
  alias SpexService.InstanceManager, as: Manager
  alias Support.Proxy

  setup do
    start_supervised!(Proxy)
    :ok
  end

  test "a model with its own names judges the steps, in one request each" do
    start(model: [{:cart, :pay, :ready}, {:ready, :ship, :gone}])
    for id <- [1, "1"], do: assert(Manager.init_instance(Parcel, id, %{by: self()}, :cart) == :ok)
    assert Manager.transition(1, :pay, :ready) == :ok
    assert Manager.transition(1, :__internal__, :ready) == {:error, :deviation_still_equivalent}
    assert Manager.transition("1", :ship, :gone) == {:error, :deviation_not_equivalent}
    assert length(Proxy.requests("/instances")) == 5

    assert [_, %{context: %{deviating_transition: {:cart, :ship, :gone}, instance: instance}}] = Parcel.errors()
    assert Manager.get_instance("1") == {:ok, instance}
    assert instance.meta == %{by: self()}
    assert_raise RuntimeError, ":instance_identifier_already_in_use", fn -> Manager.init_instance!(Parcel, 1) end
  end

  test "the handler gets the caller and the whole history, decides the result, and may call the manager" do
    start(
      transitions: [{:new, :note, :new}],
      handler: fn error, caller ->
        send(caller, {self(), error.context.instance, Manager.all_instances()})
        :ok
      end
    )

    for {report, id} <- [{&Manager.transition/3, 1}, {&Manager.transition_async/3, 2}] do
      Manager.init_instance!(Parcel, id)
      for _ <- 1..30, do: Manager.transition_async(id, :note, :new)
      assert report.(id, :ship, :sent) == :ok
      assert_receive {handler, instance, {:ok, all}}
      assert handler != self()
      assert instance in all
    end
  end

  test "a handler that raises costs no step" do
    start(handler: fn _, _ -> raise "broken handler" end)
    Manager.init_instance!(Parcel, 1)
    Manager.transition_async(1, :ship, :new)
    Manager.transition_async(1, :pay, :paid)
    assert_raise RuntimeError, "broken handler", fn -> Manager.transition(1, :pay, :paid) end
    assert actions(1) == ~w(ship pay pay)
  end

  test "without a model file, a model learns if the handler agrees" do
    start(mode: :no_file, handler: fn _, _ -> if length(Parcel.errors()) == 1, do: {:error, :no}, else: :ok end)
    assert Manager.init_instance(Parcel, 1) == {:error, :no}
    assert Manager.all_impl_models() == {:ok, []}
    Manager.init_instance_async(Parcel, 1)
    Manager.transition_async(1, :pay, :paid)
    assert {:ok, [%{learning_mode?: true, transitions: transitions}]} = Manager.all_impl_models()
    assert transitions == MapSet.new([{nil, :__initialisation__, :new}, {:new, :pay, :paid}])
    assert [%Spex.Errors.ImplModelError{}, %Spex.Errors.ImplModelError{}] = Parcel.errors()
  end

  test "each run in test mode learns, and begins empty" do
    for _ <- 1..2 do
      start(test_mode?: true)
      assert Manager.init_instance(Parcel, 1) == :ok
      assert Manager.transition(1, :ship, :sent) == :ok
      assert {:ok, [%{transitions: transitions}]} = Manager.all_impl_models()
      assert {:new, :ship, :sent} in transitions
      Enum.each([Manager, Parcel], &stop_supervised!/1)
    end
  end

  test "the manager starts in an outage, and brings a deleted specification back" do
    Proxy.down()
    start([])
    Manager.init_instance_async(Parcel, 1)
    eventually(fn -> Proxy.requests("") != [] end)
    Proxy.up()
    assert Manager.transition(1, :pay, :paid) == :ok
    delete("specifications/Elixir.Parcel")
    assert Manager.init_instance(Parcel, 2) == :ok
    assert Manager.transition(2, :ship, :sent) == {:error, :deviation_not_equivalent}
  end

  test "a dropped step accuses no later step, and hides no other fault" do
    start(max_bytes: 1)
    for id <- [1, 2], do: Manager.init_instance!(Parcel, id)
    for id <- [1, 2], do: Manager.transition_async(id, :pay, :paid)
    assert Manager.transition(1, :ship, :sent) == :ok
    assert deviations() == []
    assert Manager.transition(2, :burn, :ash) == {:error, :deviation_not_equivalent}
  end

  test "a step without a verdict is not fine" do
    start([])
    Proxy.decide(&if(&1 =~ "/instances", do: {200, ~s({"rejected": false, "conformance": "pending"})}, else: :pass))
    assert Manager.init_instance(Parcel, 1) == {:error, :pending}
  end

  test "a specification that the cluster refuses is an error" do
    start(transitions: [{:new, :pay, :__internal__}])
    assert Manager.init_instance(Parcel, 1) == {:error, :invalid_argument}
    assert hd(Parcel.errors()).message =~ "cannot bring Parcel to the cluster"
  end

  test "YAML by hand stays, and so do the instances of other programs" do
    for name <- ["Elixir.Parcel", "other"],
        do: post("specifications", %{name: name, model: "specification", transitions: [~w(new ship sent)]})

    post("instances", %{spec: "other", id: "theirs"})
    start(apply_specifications: false)
    Manager.init_instance!(Parcel, 1)
    assert Manager.transition(1, :pay, :paid) == {:error, :deviation_not_equivalent}
    assert {:ok, [{"Elixir.Parcel.spex", _}]} = Manager.export_impl_models()
    assert Manager.delete_instances(fn _ -> true end) == :ok
    assert [%{"id" => "theirs"}] = get("instances")["instances"]
  end

  test "a timeout that a queued step withdraws reaches no handler" do
    start(transition_timeout: 1_500, interval: 200)
    for id <- [1, 2], do: Manager.init_instance!(Parcel, id)
    {:ok, %{transitions: [{_, _, began}]}} = Manager.get_instance(1)
    Proxy.decide(&if(&1 =~ "/transitions", do: {503, ""}, else: :pass))
    for {action, state} <- [pay: :paid, ship: :sent], do: Manager.transition_async(1, action, state, time: began)
    eventually(fn -> get("instances/1")["instance"]["timed_out"] end)
    Proxy.up()
    eventually(fn -> Parcel.errors() != [] end)
    assert [%{context: %{instance: %{identifier: 2}}}] = Parcel.errors()
  end

  test "a handler that never returns holds back no other timeout" do
    start(transition_timeout: 50, handler: fn _, _ -> if length(Parcel.errors()) == 1, do: Process.sleep(:infinity) end)
    for id <- [1, 2], do: Manager.init_instance!(Parcel, id)
    eventually(fn -> length(Parcel.errors()) == 2 end)
    assert Enum.sort(for error <- Parcel.errors(), do: error.context.instance.identifier) == [1, 2]
  end

  @spec start(keyword()) :: pid()
  defp start(opts) do
    start_supervised!({Parcel, opts})
    start_supervised!({Manager, [url: Proxy.url(), namespace: namespace()] ++ opts})
  end
end
