"""Who has the database now: replica, promotion, primary, and the way back."""
