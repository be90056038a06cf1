name: deposit
model: learned
description: Money that a guest gets back.
transitions:
  - [held, deduct, held]
  - ["*", release, closed]
timeouts: {hled: 30d}
data: {amount: number}
rules:
  - name: covered
    action: deduct
    require: sum.dedcut.amount + data.amount <= meta.amount
---
