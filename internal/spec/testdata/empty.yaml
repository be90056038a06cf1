name: empty
transitions: []
prune_timeout: 6h
prunable_states: all
model: learned
