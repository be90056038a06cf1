name: voucher
model: specification
transitions:
  - [free, redeem, used]
  - [used, give_back, free]
