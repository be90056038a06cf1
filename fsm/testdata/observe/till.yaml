name: till
model: specification
transitions:
  - [new, open, active]
  - [active, put, active]
data: {n: number, b: number}
rules:
  - {name: adds, action: put, require: data.b == last.b + data.n}
