name: sale
model: specification
transitions:
  - {from: unpaid, action: pay, to: paid}
  - {from: paid, action: ship, to: shipped}
  - {from: shipped, action: deliver, to: delivered}
