name: rental
model: specification
transitions:
  - [new, book, booked]
  - [booked, pay, paid]
  - [booked, cancel, cancelled]
  - [paid, lend, lent]
  - [lent, return, returned]
  - [returned, book, booked]
  - {action: drive, in: [lent]}
  - {action: note, in: any}
  - {action: insure, in: any}
  - {action: refund, in: any}
  - {action: tip, in: any}
data: {n: number, km: number, most: number}
rules:
  - {name: once, action: insure, require: count.insure == 0}
  - {name: capped, action: refund, require: sum.refund.n + data.n <= 10}
  - {name: modest, action: tip, require: data.n <= meta.most}
  - {name: meter, action: drive, when: data.km > 1, require: data.km == last.km + 1}
  - {name: handed, action: pay, expect: [lend], within: 1h}
history_limit: 300
