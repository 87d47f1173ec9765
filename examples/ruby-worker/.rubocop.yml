AllCops:
  TargetRubyVersion: 3.1
  NewCops: disable
  SuggestExtensions: false
Metrics/AbcSize:
  Max: 20
Style/HashSyntax:
  EnforcedShorthandSyntax: never # readers come from other languages
