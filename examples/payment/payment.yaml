name: payment
model: specification
transitions:
  - {from: open, action: charge, to: charged}
