s/contains("no room")/contains("no space")/
s/\.part is out of reach/.part cannot be accessed/
s/permission to use/permission denied for/
s/see who owns it"/check its owner"/
s/"no neighbours"/"not adjacent"/
s/no snapshot leads beyond 1/no snapshot is newer than 1/
s/make room and append again/free some space and append again/
s/make room, or ask for more/free some space, or raise the quota/
s/bring back what was moved\( or removed\)\?"/restore the moved or deleted file"/
s/" is no namespace; expected/" is not a valid namespace; expected/
s/the key is no bundle/the key is not a bundle name/
s/in state Owned names a broker/in state Owned must name a broker/
s/^ ------ -\{85\}$/&-----------------/
s/^ --------------- -\{117\}$/&---------/
s/contains("history alone makes")/contains("its history")/
s/fast; there is avg/fast; expected one of avg/
s/10000 times from one round to the next/10000 times per round/
s/the interval of rounds is longer/the round interval is longer/
s/contains("rounds count from 1")/contains("must be at least 1")/
s/contains("one thing that happens")/contains("exactly one action")/
s/earns in 300 s/repays in 300 s/
s/"the broker a twice"/"duplicate broker a"/
s/the health check failed, so no heartbeats are sent:/the health check failed:/
# Not a message: the peak memory that the kernel reports can fall, which made this subtraction overflow.
s/peak_kib() - before;/peak_kib().saturating_sub(before);/
