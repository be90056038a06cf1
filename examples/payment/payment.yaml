name: payment
transitions:
  - {from: open, action: charge, to: charged}
