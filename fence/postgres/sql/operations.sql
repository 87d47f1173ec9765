-- The operations that need a token in row "p" of fence.protected; null if all do.
string_to_array(substring(p.source FROM '^[[:space:]-]*made by fence.protect version 3 for ([a-z,]+)'), ',')
