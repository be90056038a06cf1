name: doubtful
transitions:
  - {from: created, action: pay, to: paid}
  - {from: returned, action: refund, to: refunded}
model: learned
