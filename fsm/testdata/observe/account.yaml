name: rental
model: specification
transitions:
  - [new, open, active]
  - [active, close, closed]
  - {action: [put, take, bill, settle], in: [active, closed]}
data: {n: number, b: number, k: text}
rules:
  - {name: adds, action: put, require: data.b == last.b + data.n}
  - {name: covered, action: take, require: sum.take.n + data.n <= sum.put.n}
  - {name: settled, action: bill, per: [k], expect: [settle], within: 9h}
history_limit: 400
prune_timeout: 1h
prunable_states: [closed]
