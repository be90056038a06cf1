name: silent
transitions: [[a, go, b]]
