defmodule DataTest do
  use ExUnit.Case
  import ExUnit.CaptureLog
  import Support.Cluster
  alias SpexService.InstanceManager, as: Manager

  setup do
    post("specifications", %{
      name: "Elixir.Parcel",
      model: "specification",
      transitions: [~w(new pay paid), ~w(paid refund paid), ~w(paid note paid)],
      data: %{amount: "number", due: "time", gift: "bool", via: "text"},
      rules: [
        %{name: "covered", action: "refund", require: "sum.refund.amount + data.amount <= sum.pay.amount"},
        %{name: "read", action: "note", require: ~S(data.gift && data.via == "card" && data.due < time)}
      ]
    })

    :ok
  end

  for module <- [SpexService, Spex, Manager] do
    test "rules read the data of each kind of call of #{inspect(module)}" do
      module = start(unquote(module))
      assert module.transition_async(1, :pay, :paid, data: %{amount: 0.3}) == :ok
      assert module.transition!(1, :refund, :paid, data: [amount: 0.1], version: 3) == :ok
      assert module.transition(1, :refund, :paid, data: %{"amount" => decimal(1, 20, -2)}) == :ok
      assert module.transition(1, :note, :paid, data: %{gift: true, via: :card, due: ~U[2020-01-01 00:00:00Z]}) == :ok
      assert get("deviations")["blind_spots"] == []
      assert deviations() == []
      assert {:error, _} = module.transition(1, :refund, :paid, data: %{amount: 1.0e-9})
      assert ["forbidden: " <> title] = deviations()
      assert title =~ "covered"
    end
  end

  for module <- [SpexService, Manager] do
    test "only check tells that a step is unchecked, under #{inspect(module)}" do
      module = start(unquote(module))
      assert SpexService.check(1, :pay, :paid, data: %{amount: 100}) == :ok
      assert {:error, _} = SpexService.check(1, :refund, :paid, data: %{amount: 101})
      assert {:unchecked, why} = SpexService.check(1, :note, :paid)
      assert why =~ ~s("read")
      assert module.transition!(1, :note, :paid) == :ok
    end
  end

  test "values keep their digits and their zone" do
    start(SpexService)
    zoned = %{~U[2026-03-14 09:00:00.250Z] | utc_offset: 3600, time_zone: "Europe/Berlin", zone_abbr: "CET"}

    for {value, text} <- [
          {12_345_678_901_234_567_890, "12345678901234567890"},
          {-19.9, "-19.9"},
          {decimal(1, 1990, -2), "19.90"},
          {decimal(-1, 5, -3), "-0.005"},
          {decimal(1, 12, 2), "1200"},
          {decimal(1, 7, 0), "7"},
          {"a \"é\"\n", "a \"é\"\n"},
          {"", ""},
          {false, "false"},
          {zoned, "2026-03-14T09:00:00.250+01:00"},
          {~D[2026-03-14], "2026-03-14"},
          {nil, nil}
        ] do
      SpexService.transition(1, :pay, :paid, data: %{x: value, amount: 1})
      assert last_data()["x"] == text
    end
  end

  test "what has no text raises in the caller, and sends nothing" do
    start(SpexService)

    for {data, says} <- [
          {%{due: ~N[2026-03-14 09:00:00]}, ~r/field :due .* DateTime.from_naive!/},
          {%{amount: decimal(1, :NaN, 0)}, ~r/field :amount .* finite/},
          {%{amount: decimal(1, 1, 1_000_000_000)}, ~r/fewer digits/},
          {%{via: <<255>>}, ~r/field :via .* UTF-8/},
          {%{via: [1]}, ~r/field :via of :data cannot be \[1\]/},
          {%{via: %{a: 1}}, ~r/give a number/},
          {%{"" => 1}, ~r/cannot name a field/},
          {%{7 => 1}, ~r/cannot name a field/},
          {100, ~r/must be a map/},
          {~D[2026-03-14], ~r/must be a map/}
        ] do
      assert_raise ArgumentError, says, fn -> SpexService.transition_async(1, :pay, :paid, data: data) end
    end

    assert SpexService.flush() == :ok
    assert actions(1) == []
  end

  test "too much data costs the largest fields, and not the step" do
    start(SpexService)
    fields = fn count -> Map.new(1..count, &{"a_long_name_#{&1}", "1"}) end

    for fitting <- [fields.(16), %{"x" => String.duplicate("x", 1023)}] do
      SpexService.transition(1, :pay, :paid, data: fitting)
      assert last_data() == fitting
    end

    SpexService.init_instance!(Parcel, 2)
    too_long = %{amount: 5, x: String.duplicate("é", 509)}
    assert capture_log(fn -> SpexService.transition_async(2, :pay, :paid, data: too_long) end) =~ ~s(["x"])

    capture_log(fn ->
      assert SpexService.transition(2, :refund, :paid, data: Map.put(fields.(16), :amount, 5)) == :ok
    end)

    assert [_, %{"data" => paid}, %{"data" => refunded}] = get("instances/2/history")["steps"]
    assert paid == %{"amount" => "5", "__dropped__" => "*"}
    assert %{"amount" => "5", "__dropped__" => "*"} = refunded
    assert map_size(refunded) == 16
  end

  @spec start(module()) :: module()
  defp start(module) do
    start_supervised!({Parcel, []})
    own = if module == Manager, do: [apply_specifications: false], else: []
    start_supervised!({module, [namespace: namespace()] ++ own})
    :ok = module.init_instance(Parcel, 1)
    module
  end

  @spec decimal(integer(), term(), integer()) :: struct()
  defp decimal(sign, coef, exp), do: %{__struct__: Decimal, sign: sign, coef: coef, exp: exp}

  @spec last_data() :: map()
  defp last_data, do: List.last(get("instances/1/history")["steps"])["data"]
end
