name: taught
transitions:
  - [cart, pay, paid]
  - {action: note, in: any}
transition_timeout: 1h
prune_timeout: 3h
prunable_states: terminal
model: learned
