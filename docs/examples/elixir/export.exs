# Writes the instances that the Elixir library Spex keeps in DETS to event logs, one for each specification, and
# prints the commands that bring them to a Spex service:
#
#     elixir docs/examples/elixir/export.exs --distinct spex_dets
#
# --distinct writes the identifiers for SpexService.InstanceManager. Leave it out for SpexService without the library.
# The logs are written to the current directory. Stop the application first: what it does later is not in them.
Code.require_file("load.exs", __DIR__)

defmodule Export do
  import SpexService, only: [text: 1]

  @doc "The instances of a directory, from copies of its tables: opening one repairs it."
  def instances(dir) do
    for path <- Path.wildcard(Path.join(dir, "*.dets"), match_dot: true) do
      copy = Path.join(System.tmp_dir!(), "spex-export-#{System.pid()}.dets")
      File.cp!(path, copy)
      {:ok, table} = :dets.open_file(String.to_charlist(copy))
      found = :dets.foldl(fn {_hash, instance}, all -> [instance | all] end, [], table)
      :ok = :dets.close(table)
      File.rm!(copy)
      found
    end
    |> Enum.concat()
  end

  def write(spec, instances, form) do
    instances = Enum.map(instances, &%{&1 | meta: SpexService.Terms.pack(spec, &1.identifier, &1.meta)})
    keys = instances |> Enum.flat_map(&Map.keys(&1.meta)) |> Enum.uniq() |> Enum.sort()
    header = ["case", "activity", "state", "time"] ++ Enum.map(keys, &("meta." <> text(&1)))
    File.write!(text(spec) <> ".csv", [row(header) | Enum.map(instances, &rows(&1, keys, form))])

    meta = Enum.map(keys, &" --meta '#{text(&1)}=meta.#{text(&1)}'")
    columns = "--case case --activity activity --state state --timestamp time"
    IO.puts("spex replay #{text(spec)}.csv --live --fail-on-deviation=false --spec #{text(spec)} #{columns}#{meta}")
  end

  # The library has the newest step first. The oldest is the initialisation, and carries the metadata.
  defp rows(instance, keys, form) do
    id = SpexService.Identifier.text(instance.identifier, form)

    for {action, state, time} <- Enum.reverse(instance.transitions) do
      meta = if action == :__initialisation__, do: instance.meta, else: %{}
      row([id, action, state, DateTime.to_iso8601(time)] ++ Enum.map(keys, &Map.get(meta, &1, "")))
    end
  end

  defp row(fields), do: [fields |> Enum.map(&[?", String.replace(to_string(&1), "\"", "\"\""), ?"]) |> Enum.intersperse(","), "\n"]
end

form = if "--distinct" in System.argv(), do: :distinct, else: :text

case System.argv() -- ["--distinct"] do
  [dir] -> for {spec, all} <- Enum.group_by(Export.instances(dir), & &1.specification), do: Export.write(spec, all, form)
  _ -> IO.puts("give the directory of the DETS files, :dets_dir of the library's configuration (spex_dets)")
end
