name: draft
model: specification
transitions:
  - [cart, pay, settled]   # by card
  - [settled, ship, shipped]
  - {action: note, in: any}

rules:
  - {name: once, action: note, when: state == "shipped", require: count.note == 0}
