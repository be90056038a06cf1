name: rental
model: specification
transitions:
  - [new, hire, employed]
  - [employed, promote, senior]
  - [senior, promote, chief]
  - [chief, leave, gone]
  - {action: [pay, claim, approve, grant, take, lend, repay, audit], in: [employed, senior, chief]}
data: {n: number}
rules:
  - {name: monthly, action: pay, per: [n], require: count.pay == 0}
  - {name: eyes, action: approve, require: data.n != last.claim.n}
  - {name: granted, action: take, require: count.take < count.grant}
  - {name: owed, action: repay, require: sum.repay.n + data.n <= sum.lend.n}
  - {name: rank, action: audit, when: state == "employed", require: data.n < 5}
history_limit: 200
