-- Reads a metadata value. Answers 1, and the value apart if there is one. Part of the loop in calls.lua.
said, stored = '1', raw
