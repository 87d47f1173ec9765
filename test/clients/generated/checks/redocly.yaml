extends: [recommended-strict]
rules:
  info-license: off
  operation-4xx-response: off # every operation's default response is a problem
