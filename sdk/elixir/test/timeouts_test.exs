defmodule TimeoutsTest do
  use ExUnit.Case, async: true
  import Support.Cluster
  alias Support.App

  test "one node handles each timeout, and another takes over" do
    first = App.start(transition_timeout: 50, interval: 1_000)
    time_out(first, 1, first)
    second = App.start(transition_timeout: 50, interval: 1_000)
    time_out(first, 2, first)
    time_out(second, 3, first)
    assert {timeouts(first), timeouts(second)} == {[1, 2, 3], []}
    App.kill(first)
    time_out(second, 4, second)
  end

  for {check?, want} <- [{true, [2, 3]}, {false, [3]}] do
    test "check_transition_timeouts_on_start? is #{check?}" do
      opts = [transition_timeout: 50, check_transition_timeouts_on_start?: unquote(check?)]
      first = App.start(opts)
      post("instances", %{spec: "Elixir.Parcel", id: 1})
      eventually(fn -> timeouts(first) == ["1"] end)
      App.stop(first)
      post("instances", %{spec: "Elixir.Parcel", id: 2, meta: SpexService.Terms.pack(Parcel, 2, nil)})
      eventually(fn -> get("instances/2")["instance"]["timed_out"] end)

      second = App.start(opts)
      post("instances", %{spec: "Elixir.Parcel", id: 3, meta: SpexService.Terms.pack(Parcel, 3, nil)})
      eventually(fn -> unquote(want) -- timeouts(second) == [] end)
      assert Enum.sort(timeouts(second)) == unquote(want)
    end
  end

  for mode <- [:sealed, :no_file] do
    test "only an unfinished instance times out, with the model #{mode}" do
      app = App.start(transition_timeout: 50, mode: unquote(mode))
      time_out(app, 1, app)
      App.call(app, :mock_instance!, [Parcel, 2, :paid])
      App.call(app, :transition!, [2, :ship, :sent])
      time_out(app, 3, app)
      assert timeouts(app) == [1, 3]
    end
  end

  @spec time_out(pid(), term(), pid()) :: :ok
  defp time_out(app, id, handling) do
    App.call(app, :init_instance!, [Parcel, id])
    eventually(fn -> id in timeouts(handling) end)
  end

  @spec timeouts(pid()) :: [term()]
  defp timeouts(app) do
    for %{reason: :transition_timeout} = error <- App.call(app, Parcel, :errors, []),
        do: error.context.instance.identifier
  end
end
