-- Release 0.2.0 has not noted whether the parents of these rows were deleted or updated.
INSERT INTO pgquorum_internal.restricted_reference SELECT relation, key, 0 FROM pgquorum_internal.displaced_row;
