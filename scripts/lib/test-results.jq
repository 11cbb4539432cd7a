# Turns Swift Testing's event stream into one line for each test: outcome, name, reason.
# A test that never ended, as when its process crashed, has failed.
[inputs | fromjson? | {kind} + {payload}] as $records
| [$records[] | select(.kind == "event") | .payload | select(.testID)] | group_by(.testID)
| (map({key: .[0].testID, value: .}) | from_entries) as $events
| $records[] | select(.kind == "test" and .payload.kind == "function") | .payload.id
| ($events[.] // []) as $own
| sub("/[^/]*\\.swift:[0-9:]+$"; "") as $name
| if any($own[]; .kind == "issueRecorded") then ["failed", $name, ""]
  elif any($own[]; .kind == "testSkipped") then
      ["skipped", $name, ([$own[].messages[]?.text | capture("skipped: \"(?<why>.*)\"").why][0] // "no reason given")]
  elif any($own[]; .kind == "testEnded") then ["passed", $name, ""]
  else ["failed", $name, "did not finish"]
  end
| @tsv
