name: invoice
model: specification
transitions:
  - [draft, send, sent]
  - {action: add, in: any}
data: {n: number}
rules:
  - {name: small, action: send, require: sum.add.n <= 5}
