name: kiln
transitions:
  - [hot, bake, hot]
  - [hot, close, closed]
transition_timeout: 1m
model: learned
