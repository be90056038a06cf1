name: order
initial_state: cart
transitions:
  - {from: new, action: add item, to: cart}
  - {from: cart, action: add item, to: cart}
  - {from: cart, action: __internal__, to: cart}
  - {from: cart, action: pay, to: paid}
  - {from: paid, action: "no", to: "3"}
  - {from: paid, action: "größe", to: "C:\\ \"x\" [1], {2}: #"}
transition_timeout: 1d12h
timeout_in_terminal_states: true
prune_timeout: 90d
prunable_states:
  - paid
  - "x --[y]-> z"
model: specification
on_missing_model: reject
on_error:
  deviation_still_equivalent: reject
  deviation_not_equivalent: accept
  transition_timeout: accept
  coverage_gap: accept
history_limit: 50
