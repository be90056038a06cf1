# An order workflow. The first state that is named is the initial one.
name: order
transitions:
  - {from: cart, action: checkout, to: pending}
  - {from: pending, action: pay, to: paid}
  - {from: pending, action: cancel, to: cancelled}
  - {from: paid, action: ship, to: shipped}
  - {from: paid, action: refund, to: refunded}
  - {from: shipped, action: deliver, to: delivered}
  - {from: shipped, action: return, to: refunded}
