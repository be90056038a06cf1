name: deposit
transitions:
  - [open, add, open]
  - [open, take, taken]
  - [taken, wait, taken]
  - [taken, close, closed]
  - {action: note, in: any}
transition_timeout: 1h
timeouts: {open: none}
prune_timeout: 10m
prunable_states: all
rules:
  - {name: funded, action: take, require: count.add > 0}
