name: rental
model: specification
transitions:
  - {action: ask, in: [open]}
  - {action: set, in: [open]}
  - [open, seal, closed]
data: {n: text}
rules:
  - {name: soon, action: ask, per: [n], expect: set, within: 1h}
