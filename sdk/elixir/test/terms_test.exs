defmodule TermsTest do
  use ExUnit.Case
  import Support.Cluster
  alias SpexService.{Atoms, Identifier, JSON, Terms}
  alias Support.App

  test "different identifiers have different texts, which the cluster takes" do
    terms = for _ <- 1..5_000, do: term(3)
    terms = Enum.uniq(terms ++ Enum.map(terms, &Identifier.text(&1, :distinct)))
    texts = Enum.map(terms, &Identifier.text(&1, :distinct))
    assert texts -- Enum.uniq(texts) == []
    assert Enum.reject(texts, &(Terms.name?(&1) and byte_size(&1) <= 512)) == []
  end

  test "the text of an identifier is a stored format" do
    id = {Parcel, "a\"b", [1.5 | nil], %{b: <<255>>, a: :"x y"}}
    assert Identifier.text(id, :distinct) == ~S({:Elixir.Parcel, "a\"b", [1.5 | :nil], %{:a => :"x y", :b => <<FF>>}})
    assert Enum.map([17, "17", "o-17", :main], &Identifier.text(&1, :distinct)) == ~w(17 "17" o-17 :main)
  end

  test "text survives JSON" do
    for _ <- 1..1_000 do
      value = %{text() => [text(), -1.5, 7, nil, true]}
      assert JSON.decode(IO.iodata_to_binary(JSON.encode(value))) == value
    end

    assert JSON.decode(~S("a\ud83d\ude00\u00e9\n")) == "a😀é\n"
  end

  test "stored data makes nothing raise" do
    post("specifications", %{name: "lamp", model: "specification", transitions: [~w(off on lit)]})
    start_supervised!({SpexService, namespace: namespace()})
    removed = String.replace(:erlang.term_to_binary({:lamp, 0, %{known_atom: 1}}), "known", "other")
    compressed = :erlang.term_to_binary({:lamp, 1, String.duplicate("x", 100_000)}, [:compressed])
    stored = Enum.map([removed, compressed, :erlang.term_to_binary(:lamp), <<131, 104>>], &Base.encode64/1) ++ ["?"]

    for {packed, id} <- Enum.with_index(stored) do
      post("instances", %{spec: "lamp", id: id, meta: %{__elixir__: packed}})
      assert SpexService.transition(id, :on, :lit) == :ok
      assert {:error, %{context: %{instance: %{identifier: ^id, meta: meta}}}} = SpexService.transition(id, :on, :lit)
      if id == 0, do: assert(inspect(meta) == "%{other_atom: 1}"), else: assert(meta == %{"__elixir__" => packed})
    end

    assert {:ok, [_, _, _, _, _]} = SpexService.all_instances()
    for id <- 0..4, do: assert(SpexService.delete_instance(id) == :ok)
  end

  test "stored data cannot fill the table of atoms" do
    app = App.start()
    before = App.call(app, :erlang, :system_info, [:atom_count])
    binaries = for n <- 100_000..105_000, do: <<131, 119, 6>> <> to_string(n)
    decoded = App.call(app, :lists, :map, [&Atoms.from_binary/1, binaries])
    assert {hd(decoded), List.last(decoded)} == {{:ok, :"100000"}, :error}
    assert App.call(app, Terms, :atom, ["no such name"]) == "no such name"
    assert App.call(app, Terms, :atom, ["paid"]) == :paid
    assert App.call(app, :erlang, :system_info, [:atom_count]) - before < 4_000
  end

  @spec text() :: String.t()
  defp text, do: Enum.map_join(1..Enum.random(0..3)//1, fn _ -> Enum.random(String.codepoints("1.e-:\"\\{, \né😀")) end)

  @spec term(non_neg_integer()) :: term()
  defp term(0),
    do:
      Enum.random([text(), String.to_atom(text()), 1, -1.0, 1.0e20, nil, <<255>>, self(), String.duplicate(text(), 300)])

  defp term(depth) do
    [a, b] = for _ <- 1..2, do: term(Enum.random(0..(depth - 1)))
    Enum.random([a, {a}, {a, b}, [a, b], [a | b], %{a => b}, []])
  end
end
