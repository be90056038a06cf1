name: rental
model: specification
transitions:
  - {action: put, in: [open]}
  - {action: take, in: [open]}
  - {action: lend, in: [open]}
  - [open, seal, closed]
data: {n: number, k: text}
rules:
  - {name: covered, action: take, per: [k], require: data.n <= sum.put.n}
  - {name: empty, action: seal, for_every: [k], require: sum.put.n == sum.take.n}
