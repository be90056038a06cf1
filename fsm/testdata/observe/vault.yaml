name: rental
model: specification
transitions:
  - [new, hire, employed]
  - [employed, leave, new]
  - {action: pay, in: [employed]}
data: {n: number}
rules:
  - {name: first, action: hire, require: count.leave == 0}
