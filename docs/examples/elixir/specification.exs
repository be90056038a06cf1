# Prints a specification of the Elixir library Spex as YAML for `spex spec apply`. In the application's directory:
#
#     mix run --no-start .../specification.exs Shop.Order > order.yaml
[name] = System.argv()
spec = Module.concat([name])

duration = fn
  :infinity -> "infinity"
  ms -> "#{ms}ms"
end

names = fn atoms -> atoms |> Enum.map(&to_string/1) |> inspect(limit: :infinity) end

prunable =
  case spec.prunable_states() do
    [] -> "none"
    states when is_list(states) -> names.(states)
    which -> which
  end

IO.puts("""
name: #{spec}
# Without the next line, the states below must have the names that the program reports.
model: learned
transition_timeout: #{duration.(spec.transition_timeout())}
prune_timeout: #{duration.(spec.prune_timeout())}
prunable_states: #{prunable}
transitions:\
""")

for transition <- spec.transitions(), do: IO.puts("  - " <> names.(Tuple.to_list(transition)))
