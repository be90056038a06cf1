name: noted
model: specification
transitions:
  - [cart, pay, paid]
  - {action: note, in: any}
data: {n: number}
rules:
  - {name: few, action: note, require: count.note < 2}
  - {name: once, action: pay, require: count.pay == 0}
