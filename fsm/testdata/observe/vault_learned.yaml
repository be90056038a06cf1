name: rental
transitions:
  - [new, hire, employed]
  - {action: [pay, claim, approve, ask, answer, sign, weigh, wave], in: [employed]}
data: {n: number}
rules:
  - {name: once, action: pay, when: data.n > 0, require: count.pay == 0}
  - {name: eyes, action: approve, require: data.n != last.claim.n}
  - {name: answered, action: sign, for_every: [n], require: count.answer >= count.ask}
  - {name: grows, action: weigh, require: data.n >= last.n}
model: learned
