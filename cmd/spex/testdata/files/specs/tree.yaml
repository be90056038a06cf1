name: Tree
prunable_states: all
prune_timeout: 6h
transitions:
  - [s0, a, s1]
  - [s0, a, s2]
  - [s1, b, s3]
  - [s1, c, s4]
model: learned
