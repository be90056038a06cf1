name: loan
model: specification
transitions:
  - [asked, grant, granted]
  - [granted, remind, granted]
  - [granted, repay, repaid]
rules:
  - {name: patient, action: remind, require: count.remind == 0}
