name: payment
model: specification
data: {n: number, total: number}
transitions:
  - {from: new, action: settle, to: settled}
  - {from: new, action: cancel, to: cancelled}
  - {from: settled, action: refund, to: settled}
  - {from: settled, action: note, to: settled}
rules:
  - {name: covered, action: refund, require: sum.refund.n + data.n <= sum.settle.n}
  - {name: within, action: refund, require: sum.refund.n + data.n <= meta.total}
  - {name: alive, action: refund, require: count.cancel == 0}
