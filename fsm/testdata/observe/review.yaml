name: review
model: specification
transitions:
  - {action: [ask, approve, withdraw, note, sign, seal, finish], in: [open]}
  - [open, close, closed]
initial_state: open
data: {r: text, v: text}
rules:
  - {name: all, action: sign, for_every: [r], when: count.withdraw == 0, require: count.approve >= count.ask}
  - {name: once, action: seal, for_every: [r], require: count.approve > 0}
  - {name: agreed, action: finish, for_every: [r], require: last.v == "yes"}
