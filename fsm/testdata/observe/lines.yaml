name: lines
model: specification
transitions:
  - {action: [ask, approve, ship], in: [open]}
  - [open, close, closed]
initial_state: open
data: {l: text, r: text}
rules:
  - {name: all, action: ship, per: [l], for_every: [r], require: count.approve >= count.ask}
