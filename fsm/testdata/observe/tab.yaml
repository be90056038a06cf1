name: tab
model: specification
data: {n: number}
transitions:
  - {from: open, action: save, to: open}
  - {from: open, action: close, to: closed}
rules:
  - {name: small, action: close, require: count.save == 2 && last.save.n <= 10}
