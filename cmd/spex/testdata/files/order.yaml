name: order
transitions:
  - {from: created, action: pay, to: paid}
  - {from: paid, action: ship, to: shipped}
  - {from: created, action: cancel, to: cancelled}
model: learned
