name: rental
model: specification
transitions:
  - {action: put, in: [open]}
  - {action: take, in: [open]}
  - {action: lend, in: [open]}
  - [open, seal, closed]
data: {n: number, k: text, quota: number}
rules:
  - {name: covered, action: take, per: [k], require: sum.take.n + data.n <= sum.put.n}
  - {name: empty, action: seal, for_every: [k], require: sum.put.n == sum.take.n}
  - {name: quota, action: lend, require: data.n <= meta.quota}
