name: oven
model: specification
transitions:
  - [cold, heat, hot]
  - [hot, cool, cold]
  - [hot, bake, hot]
  - [[cold, hot], close, closed]
  - {action: peek, in: [hot]}
timeouts: {hot: 1m}
