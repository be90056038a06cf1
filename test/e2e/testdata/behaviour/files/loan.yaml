name: loan
model: specification
transitions:
  - [asked, grant, granted]
  - [asked, deny, denied]
  - [granted, pay, paid]
  - [paid, repay, closed]
data: {amount: number}
rules:
  - {name: covered, action: pay, require: data.amount <= sum.grant.amount}
